"""An application with transactions: application.py."""
