"""The Ray actors, one for each node and one for the network, and the code that runs trials.

Start with `network_actor.py` and `node_actor.py`. One network actor and its node actors form a
fleet. `engines/` chooses where a trial runs, `jobs/` keeps track of the trials, `fleet/` starts and
feeds the actors, and `cluster/` starts Ray or connects to it.

On actors, a job takes this path:

1. `Engine.run_and_report_where_jobs_ran` selects the engine and starts Ray.
2. `Fleets.run` puts the jobs into the queue of a `FleetRun`, and starts enough fleets.
3. `drive_runs_and_yield_finished_jobs` alternates between submitting jobs and collecting trials.
4. A `FleetHandle` sends its jobs in a Ray call to `FleetKeeper.run_jobs_until_one_finishes`, in
   the base class of `NetworkActor`.
5. `pass_messages` gives turns to the node actors, and delays each message or stops it at a
   partition. `TrialBatch` (`simulation/host_turn_scheduler.py`) decides whose turn is next, and
   `simulation/windowed.py` describes the steps of one lookahead window.
6. In `run_turn`, a node's client sends its scheduled requests, and its replica handles them.
7. `WindowedTrial.build_record` merges the nodes' records, and the network actor turns the record
   into a row with the sweep's function `process_record`. If a local Ray has only one fleet, the
   driver applies that function instead.

`engines/process_pool.py` runs the work that should not wait for Ray, and
`cluster/pickle_by_value.py` decides how the user's code travels to a worker.
"""
