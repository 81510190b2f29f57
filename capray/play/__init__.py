"""The interactive player of `capray play`, and the static pages that present scripted scenarios.

Start with `films/film.py`, which records a scripted scenario (a story) as data that can be animated
(a film). `player_page.py` embeds films and the scripts of `web/` in one HTML file, and `server.py`
serves that page. `prose/` writes the captions, and `site/` renders the gallery.
"""
