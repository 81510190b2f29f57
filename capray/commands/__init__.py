"""The `capray` command line, in which most commands have a module of their own.

Start reading at `cli.py`, which declares the commands. `support/` holds options and code that
several commands share, and `terminal/` formats their output.

A script and `capray sweep` both turn their command line into a `SweepRequest`:

1. A script calls `run_sweep_script` (`support/scripts/script_runner.py`), which gives a plain
   `Sweep` a `Study`. Its parser reads the script's own options, and gives all other words to the
   parser of `capray sweep`. `SweepOptions` declares every option of a sweep.
2. `build_study_request` calls the study's function, and applies options such as `--set` to its
   sweep. `sweep_command.py` instead builds the request from a file or from `--policy`.
3. `execute_sweep` chooses the results directory. With `--check`, it compares the stored results
   with a rerun, and ends the process.
4. Otherwise `sweep_and_report` calls `run_sweep` through `run_with_live_page`, which shows the
   progress. It then writes the report and prints the summary, unless a study has its own report.
"""
