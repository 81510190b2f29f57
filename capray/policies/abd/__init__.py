"""The ABD quorum register (Attiya, Bar-Noy and Dolev 1995). Start reading at `replica.py`."""
