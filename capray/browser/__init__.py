"""capray in a browser alone: the engine that a page loads, its pages, and exercises."""
