"""The constants and the tolerance that the study `real_servers` had in releases."""

from __future__ import annotations

from capray.addons.builtin_studies.real_server_runs.data import Spread, index_measurements


def _format_runs(repeated: bool) -> dict[tuple[str, str, int | None], str]:
    return {
        (*key, real.runs): "; ".join(
            " ".join(map(str, (metric, *spread))) for metric, spread in real.spreads.items()
        )
        for key, real in index_measurements(repeated).items()
    }


RUNS, AGAIN = _format_runs(repeated=False), _format_runs(repeated=True)


def is_within_tolerance(measure: str, simulated: float | None, published: Spread) -> bool | None:
    """Compare a simulated median with real runs as releases did. No study uses this tolerance."""
    middle, least, most = published
    if measure.startswith("p50") or measure == "info_applied":
        return None
    if simulated is None:
        return False
    if least <= simulated <= most:
        return True
    if measure.startswith(("stale", "lost")) and measure != "stale_max_s":
        return (simulated > 0) == (middle > 0)
    tolerance = 0.03 + 1e-9 if measure.startswith("av_") else max(0.5, 0.2 * middle)
    return abs(simulated - middle) <= tolerance


within = is_within_tolerance
