"""PostgreSQL on Kubernetes, with failover by CloudNativePG.

Start with replica.py, which holds the policy. The servers are those of the `postgres` policy.

- control_plane.py is the API server with the node controller, and operator.py decides failovers.
- kubelet.py reports a node and probes its pod, and instance_manager.py runs the pod's server.
- pod_server.py is that server, and service.py connects clients and standbys to the primary.
- reaction_times.py adds up the timeouts, and recovery.py says whether a node has settled.
- api.py holds the messages and the client of the API server, and settings.py holds the settings.
"""
