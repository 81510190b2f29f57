"""The figures that studies share."""
