"""Render the static site of `capray gallery`. Start with `gallery.py`, which writes its first
page."""
