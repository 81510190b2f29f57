"""The code behind the scripts in `experiments/validation/`, which compare capray with its evidence.

A script has a validation's configurations, faults, options and sweep. Its folder or module here has
the metrics that Ray's workers compute, the real and published values, the answers and the figures.

This package imports no script. A report reads the facts about a configuration from `Variant.about`,
and gets the script's constants as the fields of a class `Report`, so that it follows the edits of a
copy. `pbs/` has its own sampling loop instead of a sweep.
"""
