from capray.configs.format import ConfigFormat

FORMAT = ConfigFormat(names="tinykv", harmless="bind")
