"""Disable the functions with which Ray contacts outside addresses, in this process only.

Python runs this file at its start if the folder is in PYTHONPATH, which Ray's processes inherit.
No installed file changes. Tests get the variables from `support.ray_isolation`.
"""

import socket
import sys
from importlib.machinery import PathFinder


def find_own_address(address=None):
    """Return this machine's IP address, which Ray would find by connecting to a public one."""
    import psutil  # Ray brings its own copy.

    entries = [entry for entries in psutil.net_if_addrs().values() for entry in entries]
    own = [entry.address for entry in entries if entry.family == socket.AF_INET]
    return min(own, key=lambda it: it.startswith("127."))


REPLACEMENTS = {
    "ray._common.usage.usage_lib": {
        "get_cloud_from_metadata_requests": lambda: "unknown",
        "UsageReportClient.report_usage_data": lambda *_: None,
    },
    "ray._private.accelerators.tpu": {"_get_tpu_metadata": lambda key: None},
    "ray._common.network_utils": {"node_ip_address_from_perspective": find_own_address},
}


def replace_functions(module):
    for name, replacement in REPLACEMENTS[module.__name__].items():
        class_name, _, function = name.rpartition(".")
        owner = getattr(module, class_name, None) if class_name else module
        if not hasattr(owner, function):
            sys.exit(f"{module.__name__} lacks {name}")
        setattr(owner, function, replacement)


class ReplacingFinder:
    """Replaces a module's functions as soon as it has loaded, before another can import them."""

    @staticmethod
    def find_spec(name, path=None, target=None):
        if name not in REPLACEMENTS or (spec := PathFinder.find_spec(name, path)) is None:
            return None
        load = spec.loader.exec_module

        def load_and_replace(module):
            load(module)
            replace_functions(module)

        spec.loader.exec_module = load_and_replace
        return spec


sys.meta_path.insert(0, ReplacingFinder)
