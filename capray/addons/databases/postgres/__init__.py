"""The parts that connect the model of PostgreSQL with repmgr to the rest of capray."""
