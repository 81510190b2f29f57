"""What to run: policy, cluster, links, disks, clients, faults; validated, from TOML or Python."""
