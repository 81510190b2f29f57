"""The stores that a page shows side by side, and the steps that all of them get.

Decides: what a page may change: the steps, and how far time runs. The stores, their settings and
seeds are those that the command line named.
May not know: HTTP, what a page looks like.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from capray.engines.watchdog import watch_for_stall
from capray.errors import InputError, TrialsFailed, error_text, invalid_value, show_us
from capray.play.films.film import LONGEST_US, Film, FilmRecorder
from capray.play.prose.step_text import describe_step
from capray.scenario.stories.steps import (
    Step,
    format_step_action,
    format_step_line,
    read_steps,
    show_time,
)
from capray.scenario.stories.story import AFTER_US, Story, step_request, story_toml
from capray.simulation.trial import simulate

AHEAD_US = 20_000_000  # a film is ready for so long after its last step
MOST_STEPS = 500


class Store(msgspec.Struct, frozen=True, kw_only=True):
    """One of the stores on stage: its title, its settings, and its story without the steps;
    `decides`: which value stays where two sides took one each (newer, primary; "": it may not
    happen, or both stay)."""

    title: str
    about: str
    story: Story
    decides: str = ""

    def counts(self) -> bool:
        """Whether it takes whole numbers alone."""
        return str(self.story.setup.get("settings", {}).get("type")).endswith("-counter")

    def answers(self) -> Sequence[str]:
        """What somebody with a name can ask it beside reads and writes."""
        return self.story.scenario().answers

    def levels(self) -> Sequence[str]:
        """The consistency levels that a request can ask it for."""
        scenario = self.story.scenario()
        return scenario.policy_class.levels(scenario.policy_settings)


class Scene(msgspec.Struct, frozen=True, kw_only=True):
    """A step as a page shows it: its line in the story, and what its author remarks; `says` is a
    sentence in place of that. `f`: what is asked, as a film's operations have it; `who`: by
    whom."""

    at: int
    line: str
    words: str
    do: str
    on: str
    key: str
    remark: str
    says: str
    f: str
    who: str


class DecisiveMoment(msgspec.Struct, frozen=True, kw_only=True):
    """A moment at which it was decided how a store's trial ended, and what happened then."""

    at: int
    says: str


class PlayerData(msgspec.Struct, frozen=True, kw_only=True):
    """All that a page needs to play: it opens offline with nothing else. `counts`: what is written
    must be a whole number. `answers`, `levels`: what all its stores' clients can ask beside reads
    and writes, and with which consistency levels."""

    title: str
    opening: str
    keys: list[str]
    scenes: list[Scene]
    stores: list[dict[str, Any]]
    until: int
    longest: int
    live: bool = False
    counts: bool = False
    answers: list[str] = []
    levels: list[str] = []
    turns: list[DecisiveMoment] = []


class ExportedStory(msgspec.Struct, frozen=True, kw_only=True):
    """A story's file, and by command the digest with which it tells the story of each store."""

    toml: str
    digests: dict[str, str]


class Stage:
    """Stores under the same steps. All but the first are variants of its story; `variants`: by
    name, what differs."""

    def __init__(
        self, stores: Sequence[Store], lines: Sequence[str], variants: Mapping[str, Any]
    ) -> None:
        self.stores = tuple(stores)
        self.lines = list(lines)
        self.variants = variants
        self.cameras: dict[
            int, FilmRecorder
        ] = {}  # by store: the newest, for what begins as it did
        self.turns: list[
            DecisiveMoment
        ] = []  # of the steps that the stage began with, where somebody asked

    def show(self, lines: Sequence[str] | None = None, until: int = 0) -> PlayerData:
        """The films of these steps (None: those that the stage began with), at least to `until`.
        Raises InputError."""
        opening, scenes = parse_scenes(self.lines if lines is None else lines)
        last = scenes[-1].at if scenes else 0
        if not 0 <= until <= last + LONGEST_US:
            raise invalid_value(
                "until", until, f"at most {show_us(LONGEST_US)} after the last step"
            )
        until = max(until, last + AHEAD_US)
        stories = [with_steps(store.story, scenes) for store in self.stores]
        films = [self._film(number, story, until) for number, story in enumerate(stories)]
        keys = [key for number in sorted(self.cameras) for key in self.cameras[number].keys]
        return PlayerData(
            title=self._title(scenes),
            opening=opening,
            keys=list(dict.fromkeys(keys)) or ["x"],
            scenes=scenes,
            stores=[
                {
                    "title": store.title,
                    "about": store.about,
                    "decides": store.decides,
                    "film": film,
                }
                for store, film in zip(self.stores, films)
            ],
            until=until,
            longest=last + LONGEST_US,
            counts=any(store.counts() for store in self.stores),
            answers=_common([store.answers() for store in self.stores]),
            levels=_common([store.levels() for store in self.stores]),
            turns=self.turns if scenes == parse_scenes(self.lines)[1] else [],
        )

    def _title(self, scenes: Sequence[Scene]) -> str:
        """What happens, in a sentence; of a story that begins otherwise than the stage's own, that
        somebody made it."""
        first = parse_scenes(self.lines)[1][:1]
        own = self.stores[0].story.story
        return own if not first or scenes[:1] == first else "Played by hand"

    def _film(self, number: int, story: Story, until: int) -> Film:
        """A store's film. Raises TrialsFailed where its policy raised, or never ended."""
        camera = self.cameras.get(number)
        try:
            if camera is None or camera.story != story or camera.now > until:
                camera = FilmRecorder(story, camera)
            trial = camera.trial
            with watch_for_stall(lambda: trial.now):
                camera.advance(until)
            film = camera.film()
        except InputError:
            raise
        except Exception as error:  # noqa: BLE001  whatever a policy's own code raises
            self.cameras.pop(number, None)
            title = self.stores[number].title
            raise TrialsFailed(f"{title} failed in this trial:\n{error_text(error)}") from None
        self.cameras[number] = camera
        return film

    def save(self, lines: Sequence[str], until: int = 0) -> ExportedStory:
        """These steps as a story's file, which lasts at least to `until`. Raises InputError."""
        opening, scenes = parse_scenes(lines)
        variants, changed = self.variants, (opening, scenes) != parse_scenes(self.lines)
        if changed:  # who does something else may expect nothing of what came of it
            scenes = [without_expectation(scene) for scene in scenes if scene.do != "expect"]
            variants = {
                name: {key: value for key, value in one.items() if key != "expect"}
                for name, one in variants.items()
            }
        last = scenes[-1].at if scenes else 0
        lasts = {"duration": show_time(until)} if until > last + AFTER_US else {}
        stories = [with_steps(store.story, scenes, lasts) for store in self.stores]
        first, *others = stories
        variants = {
            name: one
            if own.steps == first.steps
            else {**one, "steps": [*map(format_step_line, own.steps)]}
            for (name, one), own in zip(variants.items(), others)
        }
        lines = [format_step_line(step) for step in first.steps]
        scenes = [msgspec.structs.replace(one, line=line) for one, line in zip(scenes, lines)]
        told = msgspec.structs.replace(first, variants=variants)
        if changed:
            told = msgspec.structs.replace(told, expect=(), story=self._title(scenes))
        beside = [f"capray run story.toml --variant {name}" for name in self.variants]
        commands = ["capray run story.toml", *beside]
        return ExportedStory(
            toml=story_toml(told, format_scene_lines(opening, scenes)),
            digests={
                command: simulate(story.scenario(), story.seed).digest()
                for command, story in zip(commands, stories)
            },
        )


def _common(lists: Sequence[Sequence[str]]) -> list[str]:
    """What stands in all of these, in the first one's order."""
    return [one for one in lists[0] if all(one in other for other in lists)]


def without_expectation(scene: Scene) -> Scene:
    """A step of which no answer is expected."""
    [step] = read_steps([scene.line])
    return msgspec.structs.replace(
        scene, line=format_step_line(msgspec.structs.replace(step, expect=""))
    )


def with_steps(story: Story, scenes: Sequence[Scene], setup: Mapping[str, Any] = {}) -> Story:
    """The same story with other steps, and a changed set-up. Nobody else begins to ask."""
    steps = read_steps([scene.line for scene in scenes])
    if story.scenario().keeps_logs:
        steps = tuple(map(_for_a_log, steps))
    told = msgspec.structs.replace(story, steps=steps, setup={**story.setup, **setup})
    if told.asks_load() and not story.asks_load():
        nobody = {**told.setup.get("workload", {}), "rate": 0}
        return msgspec.structs.replace(told, setup={**told.setup, "workload": nobody})
    return told


def _for_a_log(step: Step) -> Step:
    """What a click means to a store that keeps logs: a write is sent, and a read polls from the
    beginning."""
    if step.do == "write" and step.old is None and not step.for_us:
        return msgspec.structs.replace(step, do="send")
    return msgspec.structs.replace(step, do="poll", value=0) if step.do == "read" else step


def parse_scenes(lines: Sequence[str]) -> tuple[str, list[Scene]]:
    """What is said before the first step; and the steps of these lines, each with what is said
    after it. Raises InputError."""
    said = [split_remark(line) for line in lines]
    steps = read_steps([step for step, _ in said if step])
    if len(steps) > MOST_STEPS:
        raise invalid_value("steps", len(steps), f"at most {MOST_STEPS}")
    remarks: list[list[str]] = [[]]
    for step, remark in said:
        if step:
            remarks.append([])
        remarks[-1] += [remark] if remark else []
    opening, *others = [" ".join(some) for some in remarks]
    return opening, [
        Scene(
            at=step.at_us,
            line=format_step_line(step),
            words=format_step_action(step),
            do=step.do,
            on=step.on,
            key=step.key,
            remark=remark,
            says=describe_step(step),
            f=step_request(step)[0],
            who=step.who,
        )
        for step, remark in zip(steps, others)
    ]


def format_scene_lines(opening: str, scenes: Sequence[Scene]) -> list[str]:
    """The lines that `parse_scenes` reads so."""
    first = [f"# {opening}"] if opening else []
    return first + [f"{s.line}  # {s.remark}" if s.remark else s.line for s in scenes]


def split_remark(line: str) -> tuple[str, str]:
    """A line up to a # that stands outside quotation marks, and what stands after it."""
    step = re.match(r'(?:[^"#]|"(?:[^"\\]|\\.)*"|")*', line)[0]  # type: ignore[index]
    return step.strip(), line[len(step) :].lstrip("#").strip()
