"""The parts that connect CloudNativePG to searches and configuration files."""
