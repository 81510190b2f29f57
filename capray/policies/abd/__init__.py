"""The ABD quorum register of Attiya, Bar-Noy and Dolev (1995). Start reading at `replica.py`."""
