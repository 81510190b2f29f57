"""Warnings about results that depend on where a few keys or tokens happen to lie on a ring."""

# The share of the keys that one side can serve has a standard error of up to 0.5 / sqrt(keys),
# which is 5 percentage points for this many keys.
ENOUGH_KEYS = 100


def describe_too_few_keys(replicas: int, nodes: int, keys: int) -> str:
    """Return a warning if the placement of a few keys decides the availability, or else ""."""
    if keys >= ENOUGH_KEYS or replicas >= nodes:
        return ""
    subject = "the only key is" if keys == 1 else f"the {keys} keys are"
    return f"The result depends on where {subject} stored, so use at least {ENOUGH_KEYS} keys."


def describe_single_token(replicas: int, nodes: int) -> str:
    """Return a warning if one token per node makes the nodes' numbers matter, or else "".

    The numbers do not matter if every possible set of replicas consists of consecutive nodes.
    """
    if not 1 < replicas < nodes - 1:
        return ""
    return "With one token each, consecutive nodes store the same keys. Set num_tokens=16."
