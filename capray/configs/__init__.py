"""Read a cluster's own configuration files, and simulate the usual faults on that cluster.

Start with `reader.py`, which turns files into a policy, a number of nodes and settings. The package
`parsing` splits each file into sections of entries, without converting any value to a
setting. `products.py` describes each product, and `values.py` converts values with
the table in `capray.policies.common.render_config_files`. `fault_table.py` runs the trials.

Configuration files hold passwords. No text from a file leaves this package except numbers, values
that a setting lists as its choices, and the names of keys and files. Reading the files opens no
network connection and reads no environment variable.
"""
