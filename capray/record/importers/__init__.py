"""Histories that other tools and people wrote: their files become our operations."""
