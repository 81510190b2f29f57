"""What each configuration gave up at one point of a sweep."""
