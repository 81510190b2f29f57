"""The state behind a player page: the databases shown side by side, and their common steps.

A page can change only the steps and how far time runs. The databases, their settings and their
seeds are fixed when the `PlayerSession` is built. `PlayerSession.show` records an animation of each
database, and `PlayerSession.save` exports the steps as a story file.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

import msgspec

from capray.addons.play.animation.recorder import LONGEST_US, Animation, AnimationRecorder
from capray.addons.play.prose.step_text import describe_step
from capray.errors import InputError, TrialsFailed, error_text, invalid_value, show_us
from capray.ray_actors.jobs.watchdog import watch_for_stall
from capray.scenario.stories.steps import (
    Step,
    format_step_action,
    format_step_line,
    read_steps,
    show_time,
)
from capray.scenario.stories.story import AFTER_US, Story, step_request, story_toml
from capray.scenario.workload import override_workload
from capray.simulation.trial import simulate

AHEAD_US = 20_000_000  # An animation is recorded this long beyond its last step and shown time.
MOST_STEPS = 500
RUN_COMMAND = "capray run story.toml --all"  # Without --all, the command prints no digest.


class Store(msgspec.Struct, frozen=True, kw_only=True):
    """One of the databases that the player shows side by side.

    `about` lists its settings, and `story` has its configuration and seed. `decides` says which of
    two conflicting writes wins: "newer", "primary", or "" if the database keeps both writes or
    never accepts both.
    """

    title: str
    about: str
    story: Story
    decides: str = ""

    def counts(self) -> bool:
        """Return whether the database is a counter, which accepts only integers."""
        return str(self.story.setup.get("settings", {}).get("type")).endswith("-counter")

    def extra_operations(self) -> Sequence[str]:
        """Return the operations that remote clients can send, apart from reads and writes."""
        return self.story.scenario().answers

    def levels(self) -> Sequence[str]:
        """Return the consistency levels that a request to this database can specify."""
        scenario = self.story.scenario()
        return scenario.policy_class.levels(scenario.policy_settings)


class Scene(msgspec.Struct, frozen=True, kw_only=True):
    """A step of a story, prepared for display.

    `line` is the step in the story language, and `words` is its action without the time. `remark`
    is the author's comment, and `says` is a generated sentence for steps without a remark. `f` is
    the name of the requested operation, and `who` is the name of the client.
    """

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


class FailureCause(msgspec.Struct, frozen=True, kw_only=True):
    """The event that made a trial's failure likely: its time, and a sentence that describes it."""

    at: int
    says: str


class PlayerData(msgspec.Struct, frozen=True, kw_only=True):
    """All data that the player page needs, so that it can play offline.

    `counts` is true if written values must be integers. `answers` lists the operations other than
    reads and writes that all databases support, and `levels` lists their common consistency levels.
    `live` is true if the page can request new animations. `opens_at` is the time at which the page
    or its story was saved, or 0 if the page opens at its beginning.
    """

    title: str
    opening: str
    keys: list[str]
    scenes: list[Scene]
    stores: list[dict[str, Any]]
    until: int
    longest: int
    opens_at: int = 0
    live: bool = False
    counts: bool = False
    answers: list[str] = []
    levels: list[str] = []
    turns: list[FailureCause] = []


class ExportedStory(msgspec.Struct, frozen=True, kw_only=True):
    """The text of a story file, and the expected digest of each `capray run` command for it."""

    toml: str
    digests: dict[str, str]


class PlayerSession:
    """Several databases that run the same steps, for the player to show side by side.

    Every database after the first is a variant of the first one's story. `variants` maps the name
    of each variant to the fields that it overrides.
    """

    def __init__(
        self, stores: Sequence[Store], lines: Sequence[str], variants: Mapping[str, Any]
    ) -> None:
        self.stores = tuple(stores)
        self.lines = list(lines)
        self.variants = variants
        # The latest recorder of each database, which is reused if the next story begins alike.
        self.recorders: dict[int, AnimationRecorder] = {}
        # The causes of the failures under the original steps, if the caller has computed them.
        self.turns: list[FailureCause] = []

    def show(self, lines: Sequence[str] | None = None, until: int = 0, at: int = 0) -> PlayerData:
        """Record an animation of each database for the steps in `lines`.

        The animations last at least until the time `until`, and well beyond the time `at` that a
        page shows. If `lines` is None, the session's original steps are used. Raise InputError for
        invalid steps.
        """
        opening, scenes = parse_scenes(self.lines if lines is None else lines)
        is_original = scenes == parse_scenes(self.lines)[1]
        opens_at = self.stores[0].story.opens_at_us if is_original else 0
        last = scenes[-1].at if scenes else 0
        for field, time in (("until", until), ("at", at), ("opens_at", opens_at)):
            if not 0 <= time <= last + LONGEST_US:
                accepts = f"at most {show_us(LONGEST_US)} after the last step"
                raise invalid_value(field, time, accepts)
        until = max(until, min(max(last, at, opens_at) + AHEAD_US, last + LONGEST_US))
        stories = [with_steps(store.story, scenes) for store in self.stores]
        animations = [
            self._record_animation(number, story, until) for number, story in enumerate(stories)
        ]
        keys = [key for number in sorted(self.recorders) for key in self.recorders[number].keys]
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
                    "animation": animation,
                }
                for store, animation in zip(self.stores, animations)
            ],
            until=until,
            longest=last + LONGEST_US,
            opens_at=opens_at,
            counts=any(store.counts() for store in self.stores),
            answers=_common([store.extra_operations() for store in self.stores]),
            levels=_common([store.levels() for store in self.stores]),
            turns=self.turns if is_original else [],
        )

    def _title(self, scenes: Sequence[Scene]) -> str:
        """Return the story's title, or "Played by hand" if the user has replaced its first step."""
        first = parse_scenes(self.lines)[1][:1]
        title = self.stores[0].story.story
        return title if not first or scenes[:1] == first else "Played by hand"

    def _record_animation(self, number: int, story: Story, until: int) -> Animation:
        """Record the animation of the database with the index `number`. Raise TrialsFailed if its
        policy hangs or raises an exception other than InputError.
        """
        recorder = self.recorders.get(number)
        try:
            if recorder is None or recorder.story != story or recorder.now > until:
                recorder = AnimationRecorder(story, recorder)
            trial = recorder.trial
            with watch_for_stall(lambda: trial.now):
                recorder.advance(until)
            animation = recorder.animation()
        except InputError:
            raise
        except Exception as error:  # noqa: BLE001  # A policy may raise any exception.
            self.recorders.pop(number, None)
            title = self.stores[number].title
            raise TrialsFailed(f"{title} failed in this trial:\n{error_text(error)}") from None
        self.recorders[number] = recorder
        return animation

    def save(self, lines: Sequence[str], at: int = 0) -> ExportedStory:
        """Export the steps in `lines` as a story file, which runs at least up to the time `at` and
        which the player opens at that time. Raise InputError for invalid steps.
        """
        opening, scenes = parse_scenes(lines)
        variants, changed = self.variants, (opening, scenes) != parse_scenes(self.lines)
        if changed:  # The story's expectations do not apply to edited steps.
            scenes = [without_expectation(scene) for scene in scenes if scene.do != "expect"]
            variants = {
                name: {key: value for key, value in fields.items() if key != "expect"}
                for name, fields in variants.items()
            }
        last = scenes[-1].at if scenes else 0
        lasts = {"duration": show_time(at)} if at > last + AFTER_US else {}
        stories = [with_steps(store.story, scenes, lasts) for store in self.stores]
        first, *others = stories
        variants = {
            name: fields
            if variant_story.steps == first.steps
            else {**fields, "steps": [*map(format_step_line, variant_story.steps)]}
            for (name, fields), variant_story in zip(variants.items(), others)
        }
        lines = [format_step_line(step) for step in first.steps]
        scenes = [msgspec.structs.replace(scene, line=line) for scene, line in zip(scenes, lines)]
        opens_at = 0 if scenes and at < scenes[0].at else at
        exported = msgspec.structs.replace(first, variants=variants, opens_at_us=opens_at)
        if changed:
            exported = msgspec.structs.replace(exported, expect=(), story=self._title(scenes))
        beside = [f"{RUN_COMMAND} --variant {name}" for name in self.variants]
        commands = [RUN_COMMAND, *beside]
        return ExportedStory(
            toml=story_toml(exported, format_scene_lines(opening, scenes)),
            digests={
                command: simulate(story.scenario(), story.seed).digest()
                for command, story in zip(commands, stories)
            },
        )


def _common(lists: Sequence[Sequence[str]]) -> list[str]:
    """Return the items that occur in all the lists, in the order of the first list."""
    return [item for item in lists[0] if all(item in other for other in lists)]


def without_expectation(scene: Scene) -> Scene:
    """Return a copy of a story's step (`scene`) whose line has no `expect` clause."""
    [step] = read_steps([scene.line])
    return msgspec.structs.replace(
        scene, line=format_step_line(msgspec.structs.replace(step, expect=""))
    )


def with_steps(story: Story, scenes: Sequence[Scene], overrides: Mapping[str, Any] = {}) -> Story:
    """Return the story with the steps `scenes` and the scenario fields in `overrides`.

    The story neither gains nor loses a background workload.
    """
    steps = read_steps([scene.line for scene in scenes])
    if story.scenario().keeps_logs:
        steps = tuple(map(_for_a_log, steps))
    setup = dict(story.setup)
    if steps != story.steps and steps and steps[-1].at_us >= story.scenario().duration_us:
        setup.pop("duration", None)  # The new steps continue beyond the story's end.
    changed = msgspec.structs.replace(story, steps=steps, setup={**setup, **overrides})
    if changed.asks_load() != story.asks_load():
        rate = {"rate": story.scenario().workload.rate}
        workload = override_workload(changed.setup.get("workload", {}), rate)
        return msgspec.structs.replace(changed, setup={**changed.setup, "workload": workload})
    return changed


def _for_a_log(step: Step) -> Step:
    """Translate a step for a log store: a plain write becomes a send, and a read becomes a poll
    from the start of the log.
    """
    if step.do == "write" and step.old is None and not step.for_us:
        return msgspec.structs.replace(step, do="send")
    return msgspec.structs.replace(step, do="poll", value=0) if step.do == "read" else step


def parse_scenes(lines: Sequence[str]) -> tuple[str, list[Scene]]:
    """Parse the lines of a story into its opening comment and its steps, prepared for display.

    The comments after a step become that step's remark. Raise InputError for an invalid step.
    """
    split_lines = [split_remark(line) for line in lines]
    steps = read_steps([step for step, _ in split_lines if step])
    if len(steps) > MOST_STEPS:
        raise invalid_value("steps", len(steps), f"at most {MOST_STEPS}")
    remarks: list[list[str]] = [[]]
    for step, remark in split_lines:
        if step:
            remarks.append([])
        remarks[-1] += [remark] if remark else []
    opening, *others = [" ".join(comments) for comments in remarks]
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
    """Format an opening comment and steps as story lines, which `parse_scenes` can read back."""
    first = [f"# {opening}"] if opening else []
    return first + [f"{s.line}  # {s.remark}" if s.remark else s.line for s in scenes]


def split_remark(line: str) -> tuple[str, str]:
    """Split a story line into its step and its comment, at the first # outside double quotes."""
    step = re.match(r'(?:[^"#]|"(?:[^"\\]|\\.)*"|")*', line)[0]  # type: ignore[index]
    return step.strip(), line[len(step) :].lstrip("#").strip()
