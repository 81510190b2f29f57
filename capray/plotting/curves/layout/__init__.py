"""Place the panels, axes and labels of the curves figure. Start with `plot_frame.py`."""
