"""Start Ray or connect to it, and give its workers the code of capray."""
