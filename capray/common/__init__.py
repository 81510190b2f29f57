"""Small helpers for files, terminals and themes, which every other package may use."""
