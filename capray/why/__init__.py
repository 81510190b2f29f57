"""Why a trial ended badly: how likely that still was at each moment, and what happened where it was
decided."""

from __future__ import annotations

from capray.why.decisive_moment import Why, why

__all__ = ["Why", "why"]
