"""`capray play`: explore a simulated cluster interactively in a browser.

The command either serves the page from a local web server or writes it to a file. The page itself
is implemented in capray.play, which is imported only when the command runs.
"""

from __future__ import annotations

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from capray.atomic_write import replace_file
from capray.errors import require_writable

if TYPE_CHECKING:
    from capray.play.films.side_by_side_state import Stage


def play(
    story: Annotated[
        Path | None,
        typer.Argument(
            help="A story in TOML, or an incident by its name; without it, a two-minute lesson."
        ),
    ] = None,
    policy: Annotated[
        list[str],
        typer.Option(help="A policy to show; repeat for another beside it, under the same clicks."),
    ] = [],  # noqa: B006  typer passes a new one
    nodes: Annotated[int | None, typer.Option(help="Nodes of each cluster.")] = None,
    seed: Annotated[int | None, typer.Option(help="Of the trials; default: the story's.")] = None,
    link: Annotated[str | None, typer.Option(help="A link preset, as for `capray run`.")] = None,
    variant: Annotated[str, typer.Option(help="One of the story's variants, alone.")] = "",
    set_: Annotated[
        list[str],
        typer.Option(
            "--set", help="A setting, KEY=VALUE; 2.KEY=VALUE for the second database alone; repeat."
        ),
    ] = [],  # noqa: B006
    page: Annotated[
        Path | None, typer.Option(help="Write the page here, to play offline, and serve nothing.")
    ] = None,
    port: Annotated[int, typer.Option(help="Of the page's server; 0: any that is free.")] = 0,
    browser: Annotated[bool, typer.Option(help="Open the page in a browser.")] = True,
    why: Annotated[
        bool,
        typer.Option("--why", help="Mark when a bad end was decided; that takes some seconds."),
    ] = False,
) -> None:
    """Touch a cluster: write, read, cut and heal on a page of this machine, and see why it answers
    as it does."""
    from capray.play.films.select_compared_policies import build_stage_from_file
    from capray.play.player_page import render_player_page
    from capray.play.site.incidents import incidents, story_file

    require_writable(page=page)
    given = {"nodes": nodes, "seed": seed, "link": link}
    setup = {name: value for name, value in given.items() if value is not None}
    named = story.stem if story is not None and story.stem in incidents() else ""
    story = story_file(story)
    stage = build_stage_from_file(story, policy, set_, setup, variant)
    if why:
        from capray.commands.why import find_decisive_moments

        stage.turns = find_decisive_moments(stage)
    shown = stage.show()  # report an invalid story before the server starts
    if page is None:
        _serve(stage, port, browser)
    else:
        replace_file(page, render_player_page(shown, command=f"capray play {named}".strip()))
        print(page)


def _serve(stage: Stage, port: int, browser: bool) -> None:
    """Serve the interactive page until the user presses Ctrl-C."""
    import webbrowser
    from threading import Thread

    from capray.play.server import Server

    with Server(stage, port) as server:
        print(f"{server.url}\nCtrl-C ends it", file=sys.stderr)
        if browser:
            Thread(target=webbrowser.open, args=(server.url,), daemon=True).start()
        try:
            server.serve_forever()
        except KeyboardInterrupt:
            print(file=sys.stderr)
