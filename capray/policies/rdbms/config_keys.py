"""The configuration lines of a single PostgreSQL server for each of the policy's settings."""

from capray.policies.common.render_config_files import Files
from capray.policies.postgres.config_keys import TRANSACTIONS

FILES: Files = {"postgresql.conf": TRANSACTIONS}
