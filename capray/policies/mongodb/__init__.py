"""A MongoDB replica set, with read and write concerns.

Start with replica.py, which describes the protocol and connects these parts:

- heartbeats.py tracks which of the other members are up.
- election.py elects a primary and makes it step down.
- oplog.py stores a member's oplog, documents and journal.
- fetcher.py replicates the oplog from member to member.
- commands.py serves the reads and writes of clients.
- driver.py is the client, and driver_server_selection.py chooses the member for each request.
- pending_work.py says what a member still has to do after a fault.
- connections.py, messages.py, settings.py and status_text.py support the other modules.
"""
