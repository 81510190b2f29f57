"""Scripts that regenerate files which are kept in the repository. Users do not need them."""
