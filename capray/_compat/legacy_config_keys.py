"""The released table of all databases' configuration lines, built from the databases' parts."""

from capray.policies import POLICIES
from capray.policies.common.render_config_files import config_files

FILES = {policy: config_files(policy) for policy in POLICIES if config_files(policy)}
