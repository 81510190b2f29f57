"""Read a cluster's own configuration files, and simulate the usual faults on that cluster.

Start with `reader.py`, which turns files into a policy, a number of nodes and settings. The package
`parsing` splits the files into sections of entries, and the package `reading` selects a product and
converts its keys. No module here names a database. Each database's folder offers a `ConfigFormat`
(`format.py`) and a table of its keys. `fault_table.py` runs the trials.

Configuration files hold passwords. No text from a file leaves this package except numbers, values
that a setting lists as its choices, and the names of known keys, files and services. Reading the
files opens no network connection and reads no environment variable.
"""
