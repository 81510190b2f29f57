"""The interactive player of `capray play`, and the static pages that present scripted scenarios.

Start with `animation/recorder.py`, which records a run of a scripted scenario (a story) as the data
for an animation. `player_page.py` embeds animations and the scripts of `web/` in one HTML file, and
`server.py` serves that page. `prose/` writes the captions, and `site/` renders the gallery.
"""
