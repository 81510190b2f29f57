"""Compute the numbers that plots, reports and summaries show."""
