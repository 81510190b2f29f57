"""TinyKV, a small imaginary database that shows how a package adds a database to capray."""
