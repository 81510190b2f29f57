"""Programming exercises for a course, and the grading of the answers that students hand in.

Start with `exercise.py`, which describes the files of an exercise.
"""
