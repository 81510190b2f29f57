"""The sections of a sweep's report, which `capray.reports.pages.sweep_page` assembles."""
