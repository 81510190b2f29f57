"""Read a cluster's own configuration files, and simulate the usual faults on that cluster.

Start with `cluster_from_files.py`, which turns files into a policy, a number of nodes and settings.
`file_formats/` splits the files into sections of entries, and `effective_keys/` decides which keys
take effect on which servers. No module here names a database. Each database's folder offers a
`ConfigFormat` (`format.py`) and a table of its keys. `table_of_faults/` runs the trials.

Configuration files hold passwords. No text from a file leaves this package except numbers, values
that a setting lists as its choices, and the names of known keys, files and services. Reading the
files opens no network connection and reads no environment variable.
"""
