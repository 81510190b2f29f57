"""The `Study` type, which adds a question, options and answers to a sweep."""
