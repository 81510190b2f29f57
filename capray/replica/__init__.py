"""The interface for writing a policy, which is a model of a database's replication protocol.

A policy is a subclass of `Replica`, with its own `Message` and `Settings` classes. Start reading in
`replica.py`. `capray.replica.testing` has tools for testing a policy.
"""

from capray.replica.actions import Action as Action
from capray.replica.invariant import Invariant as Invariant
from capray.replica.membership import Change as Change
from capray.replica.messages import ACK as ACK
from capray.replica.messages import CONTROL as CONTROL
from capray.replica.messages import KINDS as KINDS
from capray.replica.messages import READ as READ
from capray.replica.messages import RESPONSE as RESPONSE
from capray.replica.messages import WRITE as WRITE
from capray.replica.messages import Message as Message
from capray.replica.messages import Notice as Notice
from capray.replica.messages import Request as Request
from capray.replica.messages import Settings as Settings
from capray.replica.messages import messages_in as messages_in
from capray.replica.monotonic_clock import LONG_AGO_US as LONG_AGO_US
from capray.replica.monotonic_clock import MINUTE as MINUTE
from capray.replica.monotonic_clock import MS as MS
from capray.replica.monotonic_clock import NEVER_US as NEVER_US
from capray.replica.monotonic_clock import SECOND as SECOND
from capray.replica.random_streams import Stream as Stream
from capray.replica.recovery import PendingWork as PendingWork
from capray.replica.replica import CANCEL_TIMER as CANCEL_TIMER
from capray.replica.replica import CLOSE as CLOSE
from capray.replica.replica import CONNECT as CONNECT
from capray.replica.replica import EXIT as EXIT
from capray.replica.replica import MEMBERS as MEMBERS
from capray.replica.replica import PERSIST as PERSIST
from capray.replica.replica import REPLY as REPLY
from capray.replica.replica import ROLE as ROLE
from capray.replica.replica import SEND as SEND
from capray.replica.replica import SEND_ALL as SEND_ALL
from capray.replica.replica import SEND_ON as SEND_ON
from capray.replica.replica import SET_TIMER as SET_TIMER
from capray.replica.replica import VERSION as VERSION
from capray.replica.replica import WHEN_SYNCED as WHEN_SYNCED
from capray.replica.replica import Replica as Replica
from capray.replica.replica import majority as majority
from capray.replica.status_text import Activity as Activity
