"""The steps of `capray.sweep.run`, whose docstring says where each step is.

`plan_stages` yields stages, which are the jobs that run together. A sweep has one stage, unless a
stopping rule adds seeds. A `SweepEngine` runs them, either on real servers or in the simulation.

`SimulatedSweepEngine` passes the function `process_record` down with the jobs. `make_row_builder`
builds it from `build_default_row` or a study's own function, and adds the custom metrics. On a
cluster, `DriverCheck` repeats one trial of each configuration with the user's own code, whose rows
wait until both runs agree.
"""
