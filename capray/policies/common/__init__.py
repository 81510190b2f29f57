"""Building blocks that several policies share, such as the token ring and vector clocks.

There is no main module, so start with the module that a policy imports.
"""
