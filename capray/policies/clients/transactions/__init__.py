"""Client applications that run SQL transactions.

Start with application.py, which manages the session. programs.py has the statements of each
transaction, and workload.py generates the requests.
"""
