"""Where trials run: in this process, in Ray tasks, on Ray actors, or driven by hand."""
