"""Recognize the Helm chart that values belong to, and pass the values to the chart's reader.

A release of Flux, Argo CD or k3s names its chart. A bare file of values does not, so its product
comes from an image, a name or a distinctive key, and its chart from the layout of its keys.
"""

from __future__ import annotations

import re
from dataclasses import replace

from capray.configs.entries import Section, normalize
from capray.configs.format import Chart
from capray.configs.parsing.containers import is_tool
from capray.configs.parsing.yaml_cursor import Cursor
from capray.configs.parsing.yaml_files import InvalidYaml, as_mapping, load_documents, scalars
from capray.configs.products import formats, product_by_name, refused_by_name

_USUAL_KEYS = {
    *("image", "replicacount", "architecture", "persistence", "nameoverride", "fullnameoverride"),
    *("global", "resources", "serviceaccount"),
}
_COUNT = re.compile(r"(?i)replicas|replicacount|instances|members|\w*(?:size|nodes)")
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
    own = _chart_sections(values, chart_name, origin)
    if own and (not own[0].refused or own[0].kind != "unknown" or chart_name):
        return own
    subcharts = [
        section
        for block in values.children()
        if _is_subchart(block, values)
        for section in _chart_sections(block, block.key, "")
    ]
    if own and all(section.product != own[0].product for section in subcharts):
        return own  # The subcharts only serve a database whose chart is unknown.
    return subcharts or [_unknown(chart_name, "")]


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
    return Section(product=_named_product(hint), kind="unknown", refused=name)


def _chart_sections(values: Cursor, chart_name: str, origin: str) -> list[Section]:
    """Return the sections of one chart, or none if nothing suggests a database."""
    image = values["image"].text or values["image.repository"].text or values["image.name"].text
    inner = [one["image.repository"].text for one in values.children() if _named_product(one.key)]
    hints = [chart_name or image.partition(":")[0].rpartition("/")[2]]
    if not any(hints):
        hints = [values[key].text for key in ("nameOverride", "fullnameOverride")]
        if not is_tool(values.loader.name):
            hints += [values.loader.name, values.loader.path.resolve().parent.name]
    hint = next(filter(_named_product, hints), "")
    nearest, refused = refused_by_name(f"{hint} {image}")
    if refused:
        return [Section(product=nearest, nodes=1, kind="chart", refused=refused)]
    source = " ".join([origin, image, *inner, *scalars(values["global"].tree)]).lower()
    fitting = []
    for policy, chart in _charts():
        score, is_published = _signature_score(chart, values), chart.publisher.lower() in source
        # Another publisher's image or repository needs more than one distinctive key.
        is_plausible = is_published or score > 1 or not (origin or image)
        if chart_name:
            fits = is_plausible and bool(re.fullmatch(chart.names, chart_name))
        elif hint:
            is_named = re.search(chart.names, hint) and _has_usual_layout(values)
            is_related = product_by_name(hint) in (policy, *formats()[policy].manages)
            fits = is_related and is_plausible and bool(score or is_named)
        else:
            fits = score + (is_published and any(inner)) > 1 and not image
        if fits and not (_has_other_count(chart, values) or any(values[p] for p in chart.foreign)):
            fitting.append((score, is_published, policy, chart))
    if not fitting:
        return [_unknown(chart_name, hint)] if hint else []
    _, is_published, policy, chart = max(fitting, key=lambda item: item[:2])
    sections = [replace(section, product=policy) for section in chart.read(values)]
    for section in sections:
        section.cluster = f"chart {id(values.tree)}"
    if not is_published:
        sections[0].deciding.append(f"the values are for {chart.publisher}'s chart")
    return sections


def _has_usual_layout(values: Cursor) -> bool:
    """Return whether values have a chart's usual keys, and no block with a database's name."""
    if any(_named_product(one.key) and as_mapping(one.tree) for one in values.children()):
        return False
    return bool({normalize(one.key) for one in values.children()} & {"auth", *_USUAL_KEYS})


def _has_other_count(chart: Chart, values: Cursor) -> bool:
    """Return whether the values give a number of servers under a key that the chart lacks."""
    blocks = [b for b in values.children() if not (_NO_SERVERS.search(b.key) or is_tool(b.key))]
    return any(
        _COUNT.fullmatch(value.key)
        and re.fullmatch("[1-9]", value.text)
        and ".".join(value.path[len(values.path) :]) not in chart.counts
        for block in (values, *blocks)
        for value in block.children()
    )
