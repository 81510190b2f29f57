"""Find the proxies, poolers and routers in front of a database, none of which is simulated."""

import re
from collections.abc import Iterator, Sequence
from functools import cache

from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.yaml_files import Tree, as_mapping
from capray.addons.configs.products import formats
from capray.common.theme import join_names

# For each proxy, a pattern for the lower-case names of its images, services, values and files.
_PROXIES = {
    "HAProxy": "haproxy",
    "PgBouncer": "pgbouncer|^poolers?$|connectionpooler$",
    "Pgpool": "pgpool",
    "PgCat": "pgcat",
    "Odyssey": "odyssey",
    "ProxySQL": "proxysql",
    "MaxScale": "maxscale",
    "Twemproxy": "twemproxy|nutcracker",
    "Predixy": "predixy",
    "Envoy": "envoy",
    "Keepalived": "keepalived",
    "vip-manager": "vip-manager",
    "Stargate": "stargate",
}
_NAMING_KEYS = ("image", "repository", "kind")


@cache
def _all_proxies() -> dict[str, str]:
    own = {name: sign for one in formats().values() for name, sign in one.proxies.items()}
    return _PROXIES | own


def proxy_named(name: str) -> str:
    """Return the proxy that the name of an image, a service or a file refers to, or ""."""
    return next(
        (proxy for proxy, sign in _all_proxies().items() if re.search(sign, name.lower())), ""
    )


def find_proxies(tree: Tree | None) -> Iterator[str]:
    """Yield the proxies that a YAML document deploys, without those in disabled blocks."""
    for item in tree if isinstance(tree, list) else ():
        yield from find_proxies(item)
    for key, value in as_mapping(tree).items():
        if str(as_mapping(value).get("enabled")).lower() == "false":
            continue
        if isinstance(value, str) and value.lower() != "true":
            name = value if key in _NAMING_KEYS else ""
        else:
            name = "" if value == [] else key
        if name and (proxy := proxy_named(name)):
            yield proxy
        yield from find_proxies(value)


def describe_proxies(loaders: Sequence[Loader]) -> list[str]:
    """Return one note on all proxies in the files, or no note if the files have none."""
    names = sorted({name for loader in loaders for name in loader.proxies})
    if not names:
        return []
    note = (
        f"{join_names(names)} {'is' if len(names) == 1 else 'are'} not simulated. Applications "
        "behind a proxy or a pooler see a longer outage, because it must notice each failover."
    )
    return [note]
