"""The steps of `capray.sweep.run`: choosing seeds, completing result rows and showing progress."""
