"""Which call of a Client is sent next, so that an overloaded service does not work for callers who have left.

The rules and their reasons are those of Queue in the Go package internal/replication/admission. Times are in seconds.
"""

from __future__ import annotations

import math
from collections import OrderedDict
from dataclasses import dataclass
from typing import Generic, TypeVar

_MIN_WINDOW = 256  # calls that may be under way in any case, unless callers keep giving up
_MIN_ROUNDS = 32  # quickest answers that must fit into a timeout for the window to apply before callers give up
_MEMORY = 8  # timeouts after the last give-up for which an overload is assumed to last


@dataclass(eq=False)
class Ticket:
    """What a Queue knows of a call."""

    began: float
    timeout: float | None  # None if the caller may give up at any time, as a task that is cancelled does
    admitted: float = 0.0
    ahead: int = 0  # number of calls that were under way at the admission

    def expired(self, now: float) -> bool:
        return self.timeout is not None and now - self.began >= self.timeout


class _GiveUps:
    """Detects an overload: give-ups continue during a quarter of the timeout, without any answer in time."""

    def __init__(self) -> None:
        self._patience = 0.0  # how long the most patient of the last callers who gave up had waited
        self._last = 0.0  # time at which a caller with that patience last gave up
        self._since = math.inf  # time since which no answer has been quick enough
        self._until = -math.inf  # time up to which the give-ups count as persistent

    def note(self, now: float, waited: float) -> None:
        if waited < self._patience * 7 / 8 and now - self._last < max(waited, 0.1):
            return
        if waited > 2 * self._patience:
            self._since = math.inf
            self._until = -math.inf
        self._patience = waited
        self._last = now
        self._since = min(self._since, now)
        if now < self._until or now - self._since >= waited / 4:
            self._until = now + _MEMORY * waited

    def note_answer(self, waited: float) -> None:
        if waited < self._patience * 7 / 8:
            self._since = math.inf

    def judge(self, now: float, ticket: Ticket) -> tuple[float, bool]:
        """Returns the timeout to assume for a call, and whether callers like its own keep giving up."""
        if ticket.timeout is not None:
            return ticket.timeout, now < self._until and ticket.timeout <= 2 * self._patience
        if now < self._until and now - ticket.began <= self._patience * 9 / 8:
            return self._patience, True
        return math.inf, False


T = TypeVar("T", bound=Ticket)


class Queue(Generic[T]):
    """The calls that have no number yet. They go in order, except that late ones are passed over under overload."""

    def __init__(self) -> None:
        self._waiting: OrderedDict[T, None] = OrderedDict()
        self._passed: OrderedDict[T, None] = OrderedDict()
        self._give_ups = _GiveUps()
        self._flight = 0.0  # time from the admission to the answer of the last answered call
        self._answered = 0  # number of calls that were answered in that time
        self._min_flight = math.inf

    def __len__(self) -> int:
        return len(self._waiting) + len(self._passed)

    def push(self, ticket: T) -> None:
        self._waiting[ticket] = None

    def pop(self, now: float, under_way: int) -> T | None:
        """Removes and returns the next call, if one may go beside those under way."""
        ticket = self._next(now)
        if not ticket or not self.fits(now, ticket, under_way):
            return None
        self._remove(ticket)
        return ticket

    def note_answer(self, now: float, ticket: Ticket) -> None:
        """Notes the answer to an admitted call, even if its caller has left."""
        self._flight = now - ticket.admitted
        self._answered = ticket.ahead + 1
        self._min_flight = min(self._min_flight, self._flight)
        self._give_ups.note_answer(now - ticket.began)

    def note_give_up(self, now: float, ticket: T) -> None:
        self._remove(ticket)
        self._give_ups.note(now, now - ticket.began)

    def fits(self, now: float, ticket: T, under_way: int) -> bool:
        """Reports whether the calls under way are likely to be answered in two thirds of a call's time."""
        timeout, at_risk = self._give_ups.judge(now, ticket)
        if ticket.expired(now):
            return False
        if not under_way or not self._answered:
            return True
        if not at_risk and (under_way < _MIN_WINDOW or self._min_flight > timeout / _MIN_ROUNDS):
            return True
        return self._flight * under_way / self._answered < self._min_flight + (timeout - self._min_flight) * 2 / 3

    def _remove(self, ticket: T) -> None:
        self._waiting.pop(ticket, None)
        self._passed.pop(ticket, None)

    def _next(self, now: float) -> T | None:
        if (ticket := next(iter(self._passed), None)) and not self._late(now, ticket):
            return ticket
        while ticket := next(iter(self._waiting), None):
            if not self._late(now, ticket):
                return ticket
            self._passed[ticket] = self._waiting.pop(ticket)
        return next(reversed(self._passed), None)

    def _late(self, now: float, ticket: T) -> bool:
        timeout, at_risk = self._give_ups.judge(now, ticket)
        return ticket.expired(now) or (at_risk and now - ticket.began + self._flight * 3 / 2 > timeout)
