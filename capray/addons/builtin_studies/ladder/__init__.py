"""The study of which consistency level each policy reaches under each fault. Start with
`study.py`."""
