"""Find the user's code and data files, and decide which are sent, stored or only digested."""
