"""The description of a trial: its policy, cluster, links, disks, clients and faults.

Start with `scenario.py`, which defines and validates `Scenario`. The other modules define its
parts, such as `workload.py`, `links.py` and `faults.py`, and `toml_format.py` reads scenario files.
"""
