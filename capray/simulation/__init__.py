"""The discrete-event simulator, which turns a scenario and a seed into the record of a trial.

Read its files in this order:

1. `events.py` and `trial.py` contain the format and the order of events, and the loop of the
   `local` engine.
2. `nodes/` contains what a node does and knows. The class `Node` inherits from `StoppableProcess`,
   `Process` and `Machine`, in this order. These four classes form one object for speed.
3. `net/transport.py`, `net/lane.py` and `net/sockets.py` decide whether and when a message arrives.
4. `net/network.py`, `net/active_fault.py` and `net/fault_and_tcp_timers.py` apply faults, and
   `net/settling.py` decides when the trial ends.
5. `windowed.py` and `host_turn_scheduler.py` contain the event loop for Ray actors.
"""
