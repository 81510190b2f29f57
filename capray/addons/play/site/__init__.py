"""Render the static site of `capray gallery`.

Start with `gallery.py`, which renders the front page.
"""
