"""Programming exercises (`exercise.py`) and the grading of submitted answers (`grading.py`)."""
