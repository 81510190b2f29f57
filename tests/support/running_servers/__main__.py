"""Try the advice for one cluster, as the first process of new namespaces.

The servers then have no route to any other host, and they end with this process.
"""

import os
import subprocess
import sys
import traceback
from pathlib import Path

from capray.addons.real_servers.database import address_of
from capray.addons.real_servers.network.namespaces import bring_up
from capray.addons.real_servers.sandbox import PRIVATE_DIRECTORY
from support.running_servers import CLUSTERS

if os.getpid() != 1:
    sys.exit("This module runs only in the namespaces that test_advice_on_servers.py creates.")
subprocess.run(["mount", "-t", "tmpfs", "none", PRIVATE_DIRECTORY], check=True)
bring_up("lo", "127.0.0.1")
for node in range(2):
    bring_up(f"lo:{node}", address_of(node))
if child := os.fork():  # Process 1 must reap the orphans, such as PostgreSQL under Patroni.
    while (ended := os.wait())[0] != child:
        pass
    sys.exit(bool(ended[1]))
cluster = CLUSTERS[sys.argv[1]](Path(PRIVATE_DIRECTORY))
try:
    cluster.try_all_rounds()
except Exception:  # noqa: BLE001 (The logs disappear with the namespaces.)
    for server in cluster.servers:
        print(server.summarize_log(), server.read_log()[-1500:], sep="\n")
    traceback.print_exc()
    os._exit(1)
os._exit(0)  # An orderly exit would wait for the clients' threads.
