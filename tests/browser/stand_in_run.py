"""Films and measures of incidents as digests, with numpy or as a browser has it:

python stand_in_run.py numpy|stand-in NAME...
"""

import hashlib
import json
import sys

NOT_IN_A_BROWSER = ("ray", "polars", "plotly", "rich", "typer", "scipy")


def digests(name: str) -> dict[str, object]:
    """Of an incident: its films' digest, and each store's measures."""
    import msgspec

    from capray.measures.measure import measure
    from capray.play.cast import stage_of
    from capray.play.incidents import file_of
    from capray.simulation.trial import simulate

    stage = stage_of(None if name == "lesson" else file_of(name), [], [], {})
    films = hashlib.sha256(msgspec.json.encode(stage.show())).hexdigest()
    stories = [store.story for store in stage.stores]
    rows = [measure(simulate(story.scenario(), story.seed)) for story in stories]
    return {"films": films, "measures": rows}


if __name__ == "__main__":
    if sys.argv[1] == "stand-in":
        from capray.browser.stand_in import in_place_of_numpy

        sys.modules.update(dict.fromkeys(NOT_IN_A_BROWSER))
        in_place_of_numpy()
    print(json.dumps({name: digests(name) for name in sys.argv[2:]}))
