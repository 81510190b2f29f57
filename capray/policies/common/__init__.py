"""Building blocks that several policies share, such as the token ring and vector clocks.

The modules are independent of each other, so start with the module that a policy imports.
"""
