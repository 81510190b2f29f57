"""Building blocks that several policies share, such as the token ring and vector clocks."""
