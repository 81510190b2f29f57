"""`capray play`: explore a simulated cluster interactively in a browser.

The command either serves the page from a local web server or writes it to a file. The page itself
is implemented in capray.addons.play, which is imported only when the command runs.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from capray.common.atomic_write import replace_file
from capray.errors import require_writable

if TYPE_CHECKING:
    from capray.addons.play.animation.player_session import PlayerSession

StoryFile = Annotated[
    Path | None,
    typer.Argument(
        help="A scripted scenario (story) in TOML, or the name of an incident or a policy. The "
        "default is a two-minute lesson."
    ),
]


def play(
    story: StoryFile = None,
    policy: Annotated[
        list[str],
        typer.Option(help="A policy to show. Repeat the option to compare policies side by side."),
    ] = [],  # noqa: B006  typer passes a new one
    nodes: Annotated[int | None, typer.Option(help="The number of nodes in each cluster.")] = None,
    seed: Annotated[
        int | None, typer.Option(help="The random seed. The default is the story's seed.")
    ] = None,
    link: Annotated[str | None, typer.Option(help="A link preset, as for `capray run`.")] = None,
    variant: Annotated[str, typer.Option(help="Show only this variant of the story.")] = "",
    set_: Annotated[
        list[str],
        typer.Option(
            "--set",
            help="A setting as KEY=VALUE, or 2.KEY=VALUE for the second policy only. Repeatable.",
        ),
    ] = [],  # noqa: B006
    page: Annotated[
        Path | None, typer.Option(help="Write the page to this file instead of starting a server.")
    ] = None,
    port: Annotated[
        int, typer.Option(help="The port of the web server, or 0 for any free port.")
    ] = 0,
    browser: Annotated[bool, typer.Option(help="Open the page in a browser.")] = True,
    why: Annotated[
        bool,
        typer.Option(
            "--why", help="Mark the moments that caused a failure. This takes a few seconds."
        ),
    ] = False,
) -> None:
    """Explore a simulated cluster in your browser by writing, reading and partitioning it."""
    from capray.addons.play.animation.select_compared_policies import build_session_from_file
    from capray.addons.play.player_page import render_player_page
    from capray.addons.play.site.incidents import incidents, story_file
    from capray.commands.support.policy_file import resolve_policy_file
    from capray.commands.support.trials.trial_options import policy_named_by

    require_writable(page=page)
    overrides = {"nodes": nodes, "seed": seed, "link": link}
    setup = {name: value for name, value in overrides.items() if value is not None}
    policy = [resolve_policy_file(name) for name in policy]
    if story is not None and (first := policy_named_by(story)):
        story, policy = None, [first, *policy]
    named = story.stem if story is not None and story.stem in incidents() else ""
    story = story_file(story)
    stage = build_session_from_file(story, policy, set_, setup, variant)
    if why:
        from capray.commands.why import find_failure_causes

        stage.turns = find_failure_causes(stage)
    shown = stage.show()  # report an invalid story before the server starts
    if page is None:
        _serve(stage, port, browser)
    else:
        replace_file(page, render_player_page(shown, command=f"capray play {named}".strip()))
        print(page)


def _serve(stage: PlayerSession, port: int, browser: bool) -> None:
    """Serve the interactive page until the user presses Ctrl-C."""
    import webbrowser
    from threading import Thread

    from capray.addons.play.server import Server

    with Server(stage, port) as server:
        print(f"{server.url}\nPress Ctrl-C to stop the server.", file=sys.stderr)
        if browser:
            Thread(target=webbrowser.open, args=(server.url,), daemon=True).start()
        try:
            server.serve_forever()
        except KeyboardInterrupt:
            print(file=sys.stderr)
