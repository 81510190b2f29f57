FILES = {"tinykv.conf": {"reads": "reads = {}", "max_lag": "max-lag-ms = {ms}"}}
