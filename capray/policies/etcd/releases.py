"""What differs between the patch releases of etcd, for configuration files and for real servers."""

# Without its stream timeout, a member notices a silent peer only through TCP's keepalive.
KEEPALIVE_TIMEOUT = "165s"
# From 3.5.0, etcd set the timeout on a dial function that Go's HTTP transport no longer called.
# These releases corrected that (pull request 23080 of etcd).
_CORRECTED_IN = {(3, 5): (3, 5, 37), (3, 6): (3, 6, 18), (3, 7): (3, 7, 5)}


def lacks_stream_timeout(version: tuple[int, ...]) -> bool:
    """Return whether a release has no timeout on its streams. Two numbers mean the latest release.

    >>> [lacks_stream_timeout(version) for version in ((3, 4, 16), (3, 6, 17), (3, 6, 18), (3, 6))]
    [False, True, False, False]
    """
    return len(version) == 3 and version < _CORRECTED_IN.get(version[:2], ())
