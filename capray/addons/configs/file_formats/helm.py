"""Recognize the Helm chart that values belong to, and pass the values to the chart's reader.

A release of Flux, Argo CD or k3s names its chart. A bare file of values does not, so its product
comes from an image, a name or a distinctive key, and its chart from the layout of its keys.

Each known chart is tried against two tables. The chart is read if one rule of `IDENTIFYING` holds
and no rule of `CONTRADICTING` does. A contradiction is the cause that the refusal names.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass, replace

from capray.addons.configs.entries import Section, normalize
from capray.addons.configs.file_formats.containers import is_tool
from capray.addons.configs.file_formats.stop_keys import read_other_stop_keys
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.configs.file_formats.yaml_files import (
    InvalidYaml,
    as_mapping,
    load_documents,
    scalars,
)
from capray.addons.configs.format import Chart
from capray.addons.configs.products import formats, product_by_name, refused_by_name

_USUAL_KEYS = {
    *("image", "replicacount", "architecture", "persistence", "nameoverride", "fullnameoverride"),
    *("global", "resources", "serviceaccount"),
}
_COUNT = re.compile(r"(?i)replicas|replicacount|instances|members|\w*(?:size|nodes)")
_USUAL_COUNTS = {"replicas", "instances", "members", "size", "nodes", "clusterSize"}
_NO_SERVERS = re.compile(r"(?i)persist|storage|volume|metric|pool|proxy|router|scal|config|param")


def looks_like_values(name: str, document: Cursor) -> bool:
    """Return whether a YAML document is Helm values, judging by its file's name and its keys."""
    blocks = [document, *(child for child in document.children() if _named_product(child.key))]
    keys = {normalize(key) for block in blocks for key in as_mapping(block.tree)}
    has_signature = any(_signature_score(chart, document) > 1 for _, chart in _charts())
    return "values" in name.lower() or bool(keys & _USUAL_KEYS) or has_signature


def release_sections(release: Cursor) -> list[Section]:
    """Return the sections of a resource that installs a chart with values."""
    spec = release["spec"]
    sources = [spec["source"], *spec["sources"].children(), spec["chart.spec"], spec["chart"], spec]
    source = next((source for source in sources if source["chart"].text), spec["chartRef"])
    name = (source["chart"].text or source["name"].text).rpartition("/")[2]
    origin = [source[key].text for key in ("sourceRef.name", "repoURL", "repo", "repository")]
    origin.append(source["chart"].text.rpartition("/")[0])
    helm = source["helm"]
    values = helm["valuesObject"] or helm["values"] or spec["valuesContent"] or spec["values"]
    if values.text:
        try:
            values = replace(
                values, tree=next(iter(load_documents(values.text, values.loader)), "")
            )
        except InvalidYaml:
            raise values.loader.refusal("the values of a release are not valid YAML") from None
    version = source["version"].text or source["targetRevision"].text
    if _named_product(name) and (
        major := re.fullmatch(r"[v~^]?(\d{1,3})(?:\.[\w.*+-]+)?", version)
    ):
        values = replace(values, chart_major=int(major[1]))
    sections = values_sections(values, name, " ".join(origin).strip())
    more = (spec["valuesFrom"], spec["set"], helm["valueFiles"], helm["parameters"])
    for section in sections:
        section.unread += [cursor.key for cursor in more if cursor]
    return sections


def values_sections(values: Cursor, chart_name: str = "", origin: str = "") -> list[Section]:
    """Return the sections of a chart's values, or else of the subcharts in the values.

    `chart_name` and `origin` are the chart's name and repository, if a release gives them. An
    unknown chart gives one section that is refused.
    """
    _mark_disabled_blocks(values)
    own = _chart_sections(values, chart_name, origin, _hint(values, chart_name))
    if own and (not own[0].refused or own[0].kind != "unknown" or chart_name):
        return own
    subcharts = [
        section
        for block in values.children()
        if _is_subchart(block, values)
        for section in _chart_sections(block, block.key, "", _hint(block, block.key))
    ]
    if own and all(s.product != own[0].product or s.kind == "unknown" for s in subcharts):
        return own  # The subcharts only serve a database whose chart is unknown.
    if subcharts or chart_name or _image(values):
        return subcharts or [_unknown(chart_name, "")]
    # The product that the user has requested is the weakest hint, because it concerns all files.
    requested = _chart_sections(values, "", "", values.loader.policy)
    return requested if requested and not requested[0].refused else [_unknown("", "")]


def _mark_disabled_blocks(values: Cursor) -> None:
    for block in values.children() if isinstance(values.tree, dict) else ():
        if block["enabled"].text.lower() == "false":
            block.mark_inactive()
        else:
            _mark_disabled_blocks(block)


def _is_subchart(block: Cursor, values: Cursor) -> bool:
    """Return whether a block installs a database, and does not only say how to reach one."""
    if not _named_product(block.key) or not block["enabled"].is_on(True):
        return False
    paths = [path for _, chart in _charts() for path in chart.signature]
    if not block["enabled"] and any(p.startswith(f"{block.key}.") and values[p] for p in paths):
        return False  # The block is a part of some chart's own layout.
    keys = set(map(normalize, as_mapping(block.tree)))
    return bool(keys & {"enabled", *_USUAL_KEYS} or any(block[path] for path in paths))


def _named_product(name: str) -> str:
    return "" if is_tool(name) else refused_by_name(name)[0] or product_by_name(name)


def _charts() -> list[tuple[str, Chart]]:
    return [(policy, chart) for policy, one in formats().items() for chart in one.charts]


def _signature_score(chart: Chart, values: Cursor) -> int:
    return sum(bool(values[path]) for path in chart.signature)


def _unknown(chart_name: str, hint: str) -> Section:
    is_word = re.fullmatch(r"[\w.-]{1,60}", chart_name)
    name = f"the Helm chart {chart_name}" if is_word else "the Helm chart of these values"
    return Section(product=_named_product(hint), kind="unknown", role="chart", refused=name)


@dataclass(frozen=True)
class Evidence:
    """What some values reveal about one known chart.

    Attributes:
        values: The values.
        policy: The policy to which the chart belongs.
        chart: The chart that is tried.
        chart_name: The name that a release or a parent chart gives, or "".
        origin: The repository that a release gives, or "".
        hint: The chart's, the image's, the file's or the requested name, if that names a database.
    """

    values: Cursor
    policy: str
    chart: Chart
    chart_name: str
    origin: str
    hint: str

    @property
    def signature_keys(self) -> int:
        """The number of keys in the values that only this chart has."""
        return _signature_score(self.chart, self.values)

    @property
    def inner_images(self) -> list[str]:
        """The images in the blocks that are named after a database."""
        blocks = [block for block in self.values.children() if _named_product(block.key)]
        return [image for block in blocks if (image := block["image.repository"].text)]

    @property
    def names_publisher(self) -> bool:
        """Whether a repository or an image belongs to the chart's publisher."""
        places = [self.origin, _image(self.values), *self.inner_images]
        places += scalars(self.values["global"].tree)
        return self.chart.publisher.lower() in " ".join(places).lower()

    @property
    def hints_at_database(self) -> bool:
        """Whether no name is given, and the hint names the chart's database."""
        related, named = (self.policy, *formats()[self.policy].manages), product_by_name(self.hint)
        stands_in = bool(named) and formats()[named].stand_in == self.policy
        return not self.chart_name and (named in related or stands_in)

    @property
    def rank(self) -> tuple[int, ...]:
        """The sort key by which the best of several identified charts is chosen."""
        is_requested = self.policy == self.values.loader.policy
        return not _contradiction(self), self.signature_keys, self.names_publisher, is_requested

    @property
    def is_anonymous(self) -> bool:
        """Whether only the keys of the values can reveal the chart."""
        return not (self.chart_name or self.hint or _image(self.values))


IDENTIFYING: dict[str, Callable[[Evidence], object]] = {
    "a release or a parent chart names the chart": (
        lambda it: re.fullmatch(it.chart.names, it.chart_name)
    ),
    "a name hints at the database, and a key belongs only to this chart": (
        lambda it: it.hints_at_database and it.signature_keys
    ),
    "a name contains the chart's name, and the values have a chart's usual keys": (
        lambda it: (
            it.hints_at_database
            and re.search(it.chart.names, it.hint)
            and _has_usual_layout(it.values)
        )
    ),
    "two keys belong only to this chart": lambda it: it.is_anonymous and it.signature_keys > 1,
    "a key belongs only to this chart, and a block has the publisher's image": (
        lambda it: it.is_anonymous and it.signature_keys and it.inner_images and it.names_publisher
    ),
}
# A rule's result fills the braces of its cause.
CONTRADICTING: dict[str, Callable[[Evidence], object]] = {
    "their image or repository has another publisher": (
        lambda it: (
            (it.origin or _image(it.values)) and not it.names_publisher and it.signature_keys < 2
        )
    ),
    "its current version takes no number of servers under {}": (
        lambda it: _other_count(it.chart, it.values)
    ),
    "only an older version or a similar chart has {}": (
        lambda it: next((path for path in it.chart.foreign if it.values[path]), "")
    ),
}


def _image(values: Cursor) -> str:
    return values["image"].text or values["image.repository"].text or values["image.name"].text


def _hint(values: Cursor, chart_name: str) -> str:
    """Return the most reliable name that the values have, if it names a database, or else ""."""
    names = [chart_name or _image(values).partition(":")[0].rpartition("/")[2]]
    if not any(names):
        names = [values[key].text for key in ("nameOverride", "fullnameOverride")]
        if not is_tool(values.loader.name):
            names += [values.loader.name, values.loader.path.resolve().parent.name]
    return next(filter(_named_product, names), "")


def _contradiction(evidence: Evidence) -> str:
    results = ((cause, rule(evidence)) for cause, rule in CONTRADICTING.items())
    return next((cause.format(result) for cause, result in results if result), "")


def _chart_sections(values: Cursor, chart_name: str, origin: str, hint: str) -> list[Section]:
    """Return the sections of one chart, or none if nothing suggests a database."""
    nearest, refused = refused_by_name(f"{hint} {_image(values)}")
    if refused:
        return [Section(product=nearest, nodes=1, kind="chart", refused=refused)]
    tried = (Evidence(values, *known, chart_name, origin, hint) for known in _charts())
    identified = [it for it in tried if any(rule(it) for rule in IDENTIFYING.values())]
    if not identified:
        return [_unknown(chart_name, hint)] if hint else []
    best = max(identified, key=lambda it: it.rank)
    title = f"{best.chart.publisher}'s chart"
    if cause := _contradiction(best):
        refused = f"values that only resemble {title} ({cause})"
        return (
            [Section(product=best.policy, kind="unknown", role="chart", refused=refused)]
            if hint
            else []
        )
    sections = [replace(section, product=best.policy) for section in best.chart.read(values)]
    for section in sections:
        section.cluster = f"chart {id(values.tree)}"
        section.has_stated_size = bool(values[best.chart.counts[0]].text)
    read_other_stop_keys(sections, values)
    if not best.names_publisher:
        sections[0].guesses.append(f"the values are for {title}")
    return sections


def _has_usual_layout(values: Cursor) -> bool:
    """Return whether values have a chart's usual keys, and no block with a database's name."""
    if any(_named_product(one.key) and as_mapping(one.tree) for one in values.children()):
        return False
    return bool({normalize(one.key) for one in values.children()} & {"auth", *_USUAL_KEYS})


def _other_count(chart: Chart, values: Cursor) -> str:
    """Return the path of a number of servers that the chart does not take, or else "".

    A key that no known chart has is replaced with `*`, because a secret can look like a key.
    """
    blocks = [b for b in values.children() if not (_NO_SERVERS.search(b.key) or is_tool(b.key))]
    paths = (
        value.path[len(values.path) :]
        for block in (values, *blocks)
        for value in block.children()
        if _COUNT.fullmatch(value.key) and re.fullmatch("[1-9]", value.text)
    )
    keys = next((path for path in paths if ".".join(path) not in chart.counts), ())
    return ".".join(key if _is_known_key(key) else "*" for key in keys)


def _is_known_key(key: str) -> bool:
    """Return whether a key is a usual word for a count, or part of a path of a known chart."""
    paths = (path for _, it in _charts() for path in (*it.signature, *it.counts, *it.foreign))
    return key in _USUAL_COUNTS or any(key in path.split(".") for path in paths)
