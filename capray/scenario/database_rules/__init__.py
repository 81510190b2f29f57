"""For each database, the rules that say when one of its settings has no effect."""
