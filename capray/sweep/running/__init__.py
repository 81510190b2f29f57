"""The steps of `capray.sweep.run`, whose docstring says where each step is."""
