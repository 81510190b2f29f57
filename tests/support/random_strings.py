"""Strings for property tests.

Hypothesis's `text` first builds tables of all Unicode characters, which takes each worker several
seconds in a fresh clone.
"""

from hypothesis import strategies as st

# ASCII, and the code points on either side of the surrogates, which UTF-8 cannot encode.
CODE_POINTS = st.integers(0, 0x7F) | st.integers(0x80, 0xD7FF) | st.integers(0xE000, 0x10FFFF)


def strings(alphabet=None, min_size=0, max_size=None):
    """Return a strategy for strings of the characters in `alphabet`, or of any characters."""
    characters = st.sampled_from(alphabet) if alphabet else CODE_POINTS.map(chr)
    return st.lists(characters, min_size=min_size, max_size=max_size).map("".join)
