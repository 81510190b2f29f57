"""MongoDB's replica sets, and its drivers."""
