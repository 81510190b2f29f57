"""The profile of read-one/write-all replication."""

from capray.replica.partition_facts import always
from capray.replica.profile import DatabaseProfile


class Profile(DatabaseProfile):
    name = "write-all"
    title = "Read-one/write-all (2PC)"
    plain_title = "A database writing to all {nodes} machines"
    leader = ""
    explanations = ((always, "a write needs every node, and a read only one"),)
