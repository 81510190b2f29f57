from capray.addons.configs.format import ConfigFormat

FORMAT = ConfigFormat(names="tinykv", harmless="bind")
