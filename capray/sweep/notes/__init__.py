"""Write the warnings that must accompany a sweep's means, in a notebook and in every summary."""
