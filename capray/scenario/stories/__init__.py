"""Stories, which are scenarios with scripted steps and expected outcomes.

Start with `story.py`.
"""
