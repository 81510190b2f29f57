"""Write the sentences that several captions and summaries share, such as a sweep's workload."""
