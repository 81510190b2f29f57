"""Programming exercises for a course, and the grading of the answers that students hand in."""
