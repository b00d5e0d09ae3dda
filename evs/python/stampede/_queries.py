"""The queries of a Reader, as docs/port.md specifies them."""

from __future__ import annotations

import io
import math
import time
from collections import OrderedDict, deque
from dataclasses import dataclass
from operator import attrgetter
from struct import pack, unpack_from

from ._drivers import Operation
from ._errors import Error
from ._link import DENIED, FAILED, INVALID, UNAVAILABLE, Failure, Link, error_of, silent_for
from ._search import ATTEMPT_TIMEOUT, Service
from ._services import Answer, Connecting, Position
from ._stream import Bytes, printable, to_bytes

_DATA, _QUERY, _END, _BATCH, _REFUSAL, _CUT = 8, 10, 11, 12, 13, 14
_QUERIES = 5  # the purpose in the hello
_MAX_QUERY = 1 << 16
_MAX_BATCH = 256  # most queries in a batch; those after a cut are sent again, so more could waste time
_MAX_BATCH_BYTES = 4 + _MAX_QUERY
_MAX_STALLS = 3  # how often a replica may stall during a query before the query is given up
_MAX_CONNECTIONS = 16
_MAX_LONG = 4  # connections that may wait for a replica's turn for long answers
_BUSY = 0.02  # seconds for which all connections must have been busy before another is opened
_OVERLOAD = 1.0  # seconds for which the newest queries go first, after a caller has given up


@dataclass(eq=False)
class _Query:
    data: bytes
    arrived: float
    outcome: Answer | Error | None = None
    abandoned: bool = False  # whether its caller no longer waits
    long: bool = False  # whether a replica has said that its answer must wait for a turn
    stalls: int = 0

    def goes_alone(self) -> bool:
        """A query is not given up for the stalls of others in its batch, so it has its last try alone."""
        return self.long or self.stalls == _MAX_STALLS - 1


class _Lane:
    """A connection, and the batch of queries that is under way on it."""

    def __init__(self, link: Link, history: str) -> None:
        self.link = link
        self.history = history
        self.takes_batches = bool(unpack_from("<32xQ", link.welcome or b"")[0] & 1)
        self.batch: deque[_Query] = deque()  # the unanswered queries
        self.answer = io.BytesIO()  # what has arrived of the answer to batch[0]
        self.sent = 0.0  # time at which the batch was sent

    def send(self, batch: list[_Query], now: float) -> None:
        if self.takes_batches and not batch[0].long:
            kind, body = _BATCH, b"".join([pack("<I", len(query.data)) + query.data for query in batch])
        else:
            kind, body = _QUERY, batch[0].data
        self.link.outgoing += pack("<IB", 1 + len(body), kind) + body
        self.batch.extend(batch)
        self.sent = self.link.heard = now  # a replica is silent between batches


class Querying(Connecting):
    """Sends all waiting queries together, and opens further connections while slow or long answers occupy the others.

    An answer is returned only whole, so any failure of a replica repeats the query.
    """

    def __init__(self, service: Service | str) -> None:
        super().__init__(service)
        self._lanes: list[_Lane] = []
        self._waiting: OrderedDict[_Query, None] = OrderedDict()  # oldest first
        self._waiting_long: OrderedDict[_Query, None] = OrderedDict()
        self._gave_up = -math.inf  # time at which a caller last left without an answer
        self._needed = -math.inf  # time at which another connection was last needed
        self._batches = 0

    def hello(self) -> bytes:
        self.history = ""  # each answer names its own history
        return self.encode_hello(_QUERIES, None, Position())

    def step(self, now: float) -> None:
        self.deadline = math.inf
        for lane in list(self._lanes):
            if lane in self._lanes:  # the failure of one closes others
                self._read(lane, now)
        self._send(now)
        self._connect(now)
        for lane in self._lanes:
            if lane.batch:
                self.deadline = min(self.deadline, lane.link.heard + self._service.silence)
        self.streams = [*(lane.link for lane in self._lanes), *self.attempts()]

    def _connect(self, now: float) -> None:
        """Opens a connection if one is needed."""
        if not self.opened or (self._next_queue() and len(self._lanes) < _MAX_CONNECTIONS):
            self._needed = now
            due = max((lane.sent + _BUSY for lane in self._lanes), default=now)
            if not self._search and now < due:
                self.deadline = due
                return
        elif not self._search or now >= self._needed + ATTEMPT_TIMEOUT:
            # A search outlasts impatient callers. Otherwise slow attempts would never finish, and pauses never grow.
            self.end_search()
            return
        try:
            link = self.search(now)
        except Error as error:
            self._refused(error)
            return
        if link:
            self._lanes.append(_Lane(link, self.history))
            self.opened = True
            self.deadline = now

    def _refused(self, error: Error) -> None:
        """Handles the end of a search that all replicas have refused."""
        self.end_search()
        cure = ": replicas of Stampede 0.3.0 and earlier answer no queries" if "unknown purpose" in str(error) else ""
        if not self.opened:
            raise type(error)(f"{error}{cure}")
        for queue in self._waiting, self._waiting_long:
            while queue and not self._lanes:
                self._complete(queue.popitem()[0], type(error)(f"{error}{cure}"))

    def _next_queue(self) -> OrderedDict[_Query, None]:
        if self._waiting_long and sum(lane.batch[0].long for lane in self._lanes if lane.batch) < _MAX_LONG:
            return self._waiting_long
        return self._waiting

    def _send(self, now: float) -> None:
        for lane in self._lanes:
            if not lane.batch and (queue := self._next_queue()):
                lane.send(self._take(queue, lane, now), now)

    def _take(self, queue: OrderedDict[_Query, None], lane: _Lane, now: float) -> list[_Query]:
        """Removes the next batch of a connection from a queue."""
        # While callers give up, the oldest queries would be answered too late. They get a share, so that none starves.
        self._batches += 1
        newest_first = now < self._gave_up + _OVERLOAD and self._batches % 8 != 0
        limit = _MAX_BATCH if lane.takes_batches else 1
        batch: list[_Query] = []
        size = 0
        for query in reversed(queue) if newest_first else queue:
            size += 4 + len(query.data)
            full = len(batch) >= limit or size > _MAX_BATCH_BYTES
            if batch and (full or query.goes_alone() or batch[0].goes_alone()):
                break
            batch.append(query)
        for query in batch:
            del queue[query]
        return batch

    def _put_back(self, queries: list[_Query]) -> None:
        """Puts queries back into their places in the queue."""
        waiting = list(self._waiting)
        for query in queries:
            if query.abandoned:
                continue
            if query.long:
                self._waiting_long[query] = None
            else:
                waiting.append(query)
        self._waiting = OrderedDict.fromkeys(sorted(waiting, key=attrgetter("arrived")))

    def _complete(self, query: _Query, outcome: Answer | Error) -> None:
        query.outcome = outcome
        self.answered.append(id(query))

    def _read(self, lane: _Lane, now: float) -> None:
        for kind, body in lane.link.frames(now):
            if lane.batch:
                self._on_frame(lane, kind, body)
        silence = self._service.silence
        if lane.link.failure or (lane.batch and now >= lane.link.heard + silence):
            self._close(lane)
            self._on_failure(lane, lane.link.failure or silent_for(silence), now)
        elif lane.batch and now >= lane.sent + silence and all(query.abandoned for query in lane.batch):
            self._close(lane)  # nobody waits for the answer, which may never end

    def _on_frame(self, lane: _Lane, kind: int, body: bytes) -> None:
        if kind == _DATA and not lane.batch[0].abandoned:
            lane.answer.write(body)
        elif kind == _CUT:
            self._put_back([lane.batch.pop() for _ in range(len(lane.batch) - 1)])
        elif kind in (_END, _REFUSAL):
            query = lane.batch.popleft()
            if kind == _END:
                self._complete(query, Answer(lane.answer.getvalue(), Position(lane.history, *unpack_from("<QI", body))))
            elif body[0] == UNAVAILABLE:
                query.long = True
                self._put_back([query])
            else:
                self._complete(query, error_of(body[0], printable(body[1:])))
            lane.answer = io.BytesIO()

    def _close(self, lane: _Lane) -> None:
        lane.link.close()
        self._lanes.remove(lane)

    def _on_failure(self, lane: _Lane, failure: Failure, now: float) -> None:
        if not lane.batch:  # a replica closes idle connections
            return
        if failure.in_frame and failure.code in (INVALID, DENIED):
            self._complete(lane.batch.popleft(), error_of(failure.code, failure.text))
        else:
            self.move_from(lane.link.place, failure)
            self._close_idle(lane)
        # The query may be the cause if the replica gives no reason, or that with which 0.4.0 ends a slow query.
        suspect = failure.code == FAILED or failure.text.endswith("more than a second behind the others")
        for query in lane.batch:
            if suspect and now >= lane.sent + self._service.silence:
                query.stalls += 1
            if query.stalls == _MAX_STALLS:
                cure = "make it cheaper, raise silence, or upgrade those of Stampede 0.4.0"
                text = f"replicas have stalled {query.stalls} times during this query: {cure}: {failure.text}"
                self._complete(query, Error(text))
        self._put_back([query for query in lane.batch if not query.outcome])

    def _close_idle(self, failed: _Lane) -> None:
        """Closes the idle connections to a replica that has failed. Each would cost another timeout."""
        for lane in list(self._lanes):
            if not lane.batch and lane.link.place == failed.link.place:
                self._close(lane)

    def query(self, data: Bytes) -> Operation[Answer]:
        query = _Query(to_bytes(data), time.monotonic())
        if len(query.data) > _MAX_QUERY:
            raise ValueError(f"a query has {len(query.data)} bytes, and can have {_MAX_QUERY}")
        if self.error:
            self.fail()
        self.wake()
        self.deadline = 0.0
        try:
            self._waiting[query] = None
            yield from self.until(id(query), lambda: query.outcome, "the query is unanswered")
        finally:
            if not query.outcome:
                query.abandoned = True
                self._waiting.pop(query, None)
                self._waiting_long.pop(query, None)
                self._gave_up = time.monotonic()
        if isinstance(query.outcome, Error):
            raise query.outcome
        assert query.outcome
        return query.outcome
