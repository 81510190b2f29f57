"""The sections of a sweep's report, which `capray.plotting.pages.sweep_page` assembles."""
