"""Select the product that the files describe, or refuse the files.

capray answers only for files that it positively recognizes. A guess would simulate the defaults of
some product, and a cluster with the defaults often loses no write where the real cluster does.
"""

from collections import Counter
from collections.abc import Mapping

from capray.addons.configs.effective_keys.harmless_files import (
    recognize_harmless_file,
    recognize_mounted_file,
)
from capray.addons.configs.effective_keys.mentions import find_mentions
from capray.addons.configs.entries import Section, last_value, normalize
from capray.addons.configs.file_formats.comments import without_comments
from capray.addons.configs.file_formats.containers import is_mounted, is_tool
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.products import formats, product_by_keys, product_by_name
from capray.addons.configs.values import find_keys, keys_by_name
from capray.errors import InputError


def select_product(
    found: Mapping[Loader, list[Section]], requested: str | None
) -> tuple[str, list[str]]:
    """Return the requested product or else the one with the most servers, and notes on the rest.

    The sections of a harmless extra file are replaced in `found`.

    Raises InputError if the files describe something that capray does not know or does not model
    in place of that product, or if capray understood no key of any other file.
    """
    sections = [section for own in found.values() for section in own]
    servers: Counter[str] = Counter()
    for section in sections:
        if section.product and (refusal := formats()[section.product].refusal):
            section.refused = section.refused or refusal(section)
        servers[section.refused or section.product] += section.nodes
    policy = requested or _detect([s for s in sections if not s.refused], servers)
    if policy and not requested:
        _refuse_weak_guess(policy, sections, servers)
    related = (policy, *formats()[policy].manages[:1]) if policy else ()
    has_cluster = any(s.product in related and not s.refused for s in sections)
    has_understood_file = any(s.product in related and _is_understood(s, policy) for s in sections)
    if has_understood_file:
        for section in sections:  # A unit adds a grace period, but describes no cluster by itself.
            if not _is_understood(section, policy) and (product := _product_of_unit(section)):
                section.product, section.kind = product, "unit"
    notes = []
    for loader, own in found.items():
        is_understood = any(_is_understood(section, policy) for section in own)
        for section in sorted(own, key=lambda section: not section.product):
            if not section.refused:
                continue
            is_rival = not requested and servers[section.refused] > servers[policy]
            if section.product in related or is_rival or not (has_cluster and is_understood):
                verb = "read" if section.kind == "unknown" else "model"
                step = _next_step(section)
                raise loader.refusal(f"capray does not {verb} {section.refused}", step)
            notes.append(f"The files also hold {section.refused}, which is not simulated.")
        if policy and not is_understood:
            harmless = recognize_harmless_file(loader, policy) if has_understood_file else None
            if harmless is None and has_understood_file and is_mounted(loader.path, sections):
                harmless = recognize_mounted_file(loader, own, policy)
            if harmless is None or _find_mentioned_key(loader, policy):
                raise _refuse_unknown_file(loader, own, policy)
            own[:] = harmless.sections
            notes.append(f"{loader.name} sets nothing, because it holds {harmless.content}.")
    if not policy:
        files = ", ".join(repr(str(loader.path)) for loader in found) or "no file"
        raise InputError(
            f"config: no known product was recognized in {files}. capray reads the configuration "
            f"of {', '.join(formats())}. An experiment belongs in a TOML file for `capray run FILE` "
            "or `capray sweep FILE`, without --config"
        )
    if not has_cluster and not any(not s.product and _is_understood(s, policy) for s in sections):
        raise InputError(f"config: the files do not configure {policy}, which --policy names")
    return policy, notes


def _product_of_unit(section: Section) -> str:
    """Return the product whose server a systemd unit starts, or "" for any other section."""
    if not (section.path and any(entry.parents == ("Service",) for entry in section.entries)):
        return ""
    program = last_value(section.entries, "ExecStart").partition(" ")[0].rpartition("/")[2]
    if is_tool(f"{section.path.name} {program}"):
        return ""
    return product_by_name(program) or section.product


def _find_mentioned_key(loader: Loader, policy: str) -> str:
    """Return the first modelled key that occurs anywhere in a file's text, or ""."""
    texts = (without_comments(text, name) for name, text in loader.texts.values())
    mentioned = (mention.key for text in texts for mention in find_mentions(policy, text))
    return next((key for key in mentioned if find_keys(policy, key)), "")


def _refuse_unknown_file(loader: Loader, sections: list[Section], policy: str) -> InputError:
    """Return the error for a file that was not understood, with what the file may still decide."""
    if key := _find_mentioned_key(loader, policy):
        return loader.refusal(
            f"capray cannot tell whether its {key} reaches the cluster",
            f"If it does, pass --set {key}=VALUE in place of this file",
        )
    if any(section.kind == "container" for section in sections):
        return loader.refusal(
            "none of its containers has an image or a command that capray knows as a server",
            "If they run the servers, pass their number with --nodes in place of this file, and "
            "describe any failover tool with --set",
        )
    return loader.refusal("capray understood none of its keys", "Leave this file out")


def _next_step(section: Section) -> str:
    """Suggest a command whose output can replace an unknown Helm chart or Kubernetes resource."""
    dump = formats()[section.product].dump if section.product else ""
    commands = ["`helm template`"] if section.role == "chart" else []
    if dump:
        commands.append(dump)
    is_unknown = section.kind == "unknown" and commands
    return f"Pass the output of {' or of '.join(commands)} instead" if is_unknown else ""


def _detect(sections: list[Section], servers: Counter[str]) -> str:
    """Return the product with the most servers, but not one that another product manages."""
    present = [policy for policy in formats() if any(s.product == policy for s in sections)]
    managed = {other for policy in present for other in formats()[policy].manages}
    candidates = [policy for policy in present if policy not in managed]
    return max(candidates, key=lambda policy: servers[policy], default="")


def _refuse_weak_guess(policy: str, sections: list[Section], servers: Counter[str]) -> None:
    """Raise InputError if only names suggest a product, beside as many real servers of another."""
    if not all(section.is_guessed for section in sections if section.product == policy):
        return
    stores = formats()[policy].manages[1:]
    for section in sections:
        is_real = section.nodes and not (section.is_guessed or section.refused)
        if (
            is_real
            and section.product not in stores
            and servers[section.product] >= servers[policy]
        ):
            raise InputError(
                f"config: the files run {section.product}, and only a container's name suggests "
                f"{policy}. Select one of them with --policy"
            )


def _is_understood(section: Section, policy: str) -> bool:
    """Return whether a section starts a server or has a key of its product.

    A key without an effect counts only in the product's own file, because keys such as `port` occur
    everywhere.
    """
    product = section.product or policy
    if section.kind == "definitions":  # A template in another file uses the file's variables.
        return True
    if section.refused or not product:
        return False
    if section.product and section.kind not in ("file", "variables", "running"):
        return True
    one = formats()[product]
    names = {name for entry in section.entries for name in one.mark_prefix(entry).names}
    if names & {*keys_by_name(product), *one.unmodelled}:
        return True
    if section.kind == "file" and names.intersection(map(normalize, one.derived_keys)):
        return True
    is_own_file = section.product and section.kind != "variables"
    return bool(is_own_file and (names & {*one.known} or product_by_keys(section.entries)))
