"""Old names of the search's checking of invariants."""

VALUES: dict[str, dict[str, object]] = {"capray.searching.evaluate": {"LOOK_US": 20_000}}
