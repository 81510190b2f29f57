"""Functions of the policies that only programs written for released versions call."""

from __future__ import annotations

from capray.policies.crdt.types import Context


def context_has(context: Context, node: int, number: int) -> bool:
    """Return whether a CRDT's causal context contains update `number` of `node`."""
    return number <= dict(context[0]).get(node, 0) or (node, number) in context[1]
