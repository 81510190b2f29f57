"""Views of a trial's record that several metrics share. These modules define no metric.

Start with `trial_data.py`, which defines the argument that every metric receives.
"""
