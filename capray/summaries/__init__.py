"""Estimates, tables and sentences about the results of a sweep."""
