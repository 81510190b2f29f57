"""A trial as a job, which an actor, a Ray task or a local process runs."""
