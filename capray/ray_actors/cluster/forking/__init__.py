"""Fork the workers of a Ray that capray starts from one process that has done their imports.

Importing Ray and capray would cost each worker a second and most of its memory. On Linux, these
processes therefore take part in the start of a worker:

    driver (`handle.py`) --- raylet --- launcher (`launcher.py`), one for each worker
       |                                    | sends its arguments, variables and streams
       +-------------------------------- fork server (`server.py`) --- worker

The worker runs Ray's own script, so it is an ordinary Ray worker with its own process. If the fork
server is dead or declines, or the worker ends before it has connected to Ray, the launcher runs that
script itself.

Ending either a launcher or its connected worker ends the other. The launchers and the fork server
end with the raylet. Running workers do not need the fork server.

Forked workers share one hash seed, and NumPy's linear algebra uses one thread in them. The workers of
real servers are not forked.
"""
