"""What a trial leaves: the words that every later folder reads, and histories in and out of
files."""
