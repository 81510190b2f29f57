"""The figures and the page layout that studies share."""
