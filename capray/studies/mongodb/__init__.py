"""Is MongoDB CP or AP? And its simulation beside real servers."""
