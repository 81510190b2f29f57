"""The settings of the ABD quorum register.

The settings have a module of their own, because mypyc compiles `replica.py` and cannot compile a
msgspec struct.
"""

from capray.replica import Settings


class AbdSettings(Settings, frozen=True):
    """The settings of the ABD quorum register.

    write_back: Whether a read stores the value that it found on a majority before it responds. If
        false, a read takes one round, and a later read may return an older value. The default is
        true, as in the ABD paper of 1995.
    """

    write_back: bool = True
