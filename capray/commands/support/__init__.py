"""Code that several commands share, such as their options and the runner of experiment scripts."""
