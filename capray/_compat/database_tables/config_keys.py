"""Released parts of the configuration reader that the databases' formats have replaced."""

from capray.addons.configs.entries import Section
from capray.addons.configs.file_formats.helm import values_sections
from capray.addons.configs.file_formats.kubernetes import read_resources
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.configs.file_formats.yaml_files import Tree
from capray.policies import POLICIES
from capray.policies.common.render_config_files import config_files

FILES = {policy: config_files(policy) for policy in POLICIES if config_files(policy)}


def resource_sections(document: dict[str, Tree], loader: Loader) -> list[Section]:
    """Return the sections of a Kubernetes resource or of Helm values."""
    cursor = Cursor(document, loader)
    return read_resources([cursor])[0][1] if "kind" in document else values_sections(cursor)
