"""The description of a trial: its policy, cluster, links, disks, clients and faults.

Start with `scenario.py`, which defines `Scenario`. The other modules define its parts, such as
`workload.py`, `links.py` and `faults.py`. `validation.py` checks a scenario's fields, and
`toml_format.py` reads scenario files.
"""
