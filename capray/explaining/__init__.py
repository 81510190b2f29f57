"""Describe a trial or a history in sentences, which the terminal and the HTML reports share.

`trial/` says what the clients of one trial observed, and `violation/` explains why a history is not
consistent. The sentences about a whole sweep are beside their figures, in `capray.plotting`.
"""
