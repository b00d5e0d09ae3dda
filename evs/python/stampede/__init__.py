"""Ordered group messages through a Stampede daemon, and clients of replicated services.

Connection joins groups, sends and receives. Client submits commands to a service, Reader queries
its state, and Follower receives its events. These classes block; stampede.aio has them for asyncio.
Timeouts are seconds, and None waits without a limit. docs/python.md is the manual.
"""

from . import aio
from ._blocking import Client, Connection, Follower, Pending, Reader, retire
from ._errors import (
    ClosedError,
    ConflictError,
    DeadlineError,
    DeniedError,
    DisconnectedError,
    Error,
    ForgottenError,
    NotSentError,
    SlowError,
    UnavailableError,
)
from ._groups import Configuration, GroupChange, GroupEvent, Guarantee, Member, Message, Program
from ._search import Service
from ._services import Answer, Event, Position, Session

__all__ = [
    "Answer",
    "Client",
    "ClosedError",
    "Configuration",
    "ConflictError",
    "Connection",
    "DeadlineError",
    "DeniedError",
    "DisconnectedError",
    "Error",
    "Event",
    "Follower",
    "ForgottenError",
    "GroupChange",
    "GroupEvent",
    "Guarantee",
    "Member",
    "Message",
    "NotSentError",
    "Pending",
    "Position",
    "Program",
    "Reader",
    "Service",
    "Session",
    "SlowError",
    "UnavailableError",
    "aio",
    "retire",
]
