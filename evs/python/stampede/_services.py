"""The protocol of a replicated service's port, as docs/port.md specifies it."""

from __future__ import annotations

import io
import math
import re
import ssl
import time
from abc import abstractmethod
from collections import deque
from collections.abc import Iterable
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass
from struct import Struct, pack, unpack_from
from typing import NamedTuple

from ._drivers import EVENT, OPEN_OR_CLOSE, ROOM, Operation, Protocol
from ._errors import ClosedError, ConflictError, DeniedError, Error, ForgottenError
from ._stream import READ_AHEAD, Bytes, Stream, dial_replica, printable, to_bytes

_HELLO, _COMMAND, _ACKNOWLEDGEMENT, _WELCOME, _HEARTBEAT, _RESULT, _EVENT, _ERROR = 1, 2, 3, 4, 5, 6, 7, 9
_DATA, _QUERY, _END = 8, 10, 11
_COMMANDS, _RETIRE, _FOLLOW, _QUERIES = 1, 2, 3, 5
_FAILED, _UNAVAILABLE, _INVALID, _DENIED, _CONFLICT, _FORGOTTEN = range(6)  # _FAILED stands for no error frame
_ERRORS = {_DENIED: DeniedError, _CONFLICT: ConflictError, _FORGOTTEN: ForgottenError}
_NUMBERED = Struct("<IBQ")  # the beginning of a command or an acknowledgement
_MAX_HELLO, _MAX_QUERY, _MAX_FRAME = 4096, 1 << 16, 1 << 30
_HELLO_TIMEOUT = 5.0  # seconds that a replica waits for a hello
_MAX_STALLS = 3  # how often a replica may stall during a query before the query is given up
_WINDOW, _WINDOW_BYTES = 16384, 8 << 20  # submit waits while this much is unanswered
_EVENT_OVERHEAD = 512  # bytes of memory for an event beside its data


class Session(NamedTuple):
    """The identity of a Client. A later process needs it for retire."""

    history: str
    id: int
    secret: str


class Position(NamedTuple):
    """The place after an event of a service. The default is before the first event; "" and sum 0 are not checked."""

    history: str = ""
    event: int = 0
    sum: int = 0


@dataclass
class Event:
    """An event that a service has emitted."""

    data: bytes
    topic: int
    position: Position


@dataclass
class Answer:
    """The answer to a query. A follower that begins after position gets exactly the events that data lacks."""

    data: bytes
    position: Position


@dataclass
class Command:
    """A submitted command, and its result once that has arrived."""

    number: int
    data: bytes
    end: int  # length of all commands of the session up to this one
    result: bytes | None = None


def _split(address: str) -> tuple[str, int]:
    match = re.fullmatch(r"(?:\[(.+)\]|([^:/]*)):(\d{1,5})", address.strip())
    if not match or not 0 < int(match[3]) < 65536:
        raise ValueError(f"{address!r} is not an address: write host:port, or [host]:port for IPv6")
    return match[1] or match[2] or "localhost", int(match[3])


def _code_of(failure: str, otherwise: int) -> int:
    """Returns the code for a failure of a connection. A TLS alert is a refusal, unless the server itself has failed."""
    if "_ALERT_" not in failure:
        return otherwise
    return _FAILED if "_ALERT_INTERNAL_ERROR" in failure else _DENIED


class Service:
    """How to reach a replicated service. Where the defaults suffice, a string of addresses can stand for it.

    addresses are the replicas' ports as host:port, in a list or separated by commas. name is the name
    that the service must have, if any. The next address is tried when a replica sends nothing for silence seconds.
    """

    def __init__(
        self, addresses: str | Iterable[str], *, name: str = "", tls: ssl.SSLContext | None = None, silence: float = 0.3
    ) -> None:
        self.addresses = [_split(a) for a in (addresses.split(",") if isinstance(addresses, str) else addresses)]
        self.name, self.tls, self.silence = name, tls, silence
        if not self.addresses or len(name.encode()) > 255 or not 0 < silence <= 86400:
            raise ValueError("give at least one address, a name of up to 255 bytes, and a positive silence")
        if tls is not None and not isinstance(tls, ssl.SSLContext):
            raise TypeError("tls is an ssl.SSLContext, for example from ssl.create_default_context")


class Port(Protocol):
    """A connection to any replica of a service. When it fails, the next address is tried."""

    def __init__(self, service: Service | str) -> None:
        super().__init__()
        self._service = service if isinstance(service, Service) else Service(service)
        self._index = 0  # the address in use
        self._dialing: Future[Stream] | None = None
        self._failures: list[tuple[int, str]] = []  # error code and text for each address of the present round
        self._heard = 0.0  # when a byte last arrived
        self._buffered = 0  # incoming bytes after the last step
        self._dial_at = 0.0  # when the next attempt to connect is due, or when the present one began
        self._next_round = 0.0  # earliest time for the next attempt at the first address
        self.history = ""
        self.welcomed = False  # whether the present connection has had its welcome
        self.opened = False  # whether any connection has

    @abstractmethod
    def hello(self) -> bytes:
        """Returns the hello for a new connection."""

    @abstractmethod
    def on_frame(self, kind: int, body: bytes) -> None:
        """Handles the welcome and all later frames but errors."""

    def encode_hello(self, purpose: int, session: Session | None, at: Position, topics: tuple[int, ...] = ()) -> bytes:
        if not re.fullmatch("([0-9a-fA-F]{16})?", self.history):
            raise ValueError(f"the history {self.history!r} is not 16 hexadecimal digits")
        if not all(0 <= n < 1 << 64 for n in (at.event, *topics)) or not 0 <= at.sum < 1 << 32 or len(topics) > 400:
            raise ValueError("topics and positions are unsigned numbers, and there are at most 400 topics")
        _, number, secret = session or ("", 0, "")
        body = pack(
            "<B4sHBBQ", _HELLO, b"STPR", 1, purpose, len(self._service.name.encode()), int(self.history or "0", 16)
        )
        body += pack("<Q16sQI", number, bytes.fromhex(secret), at.event, at.sum)
        body += self._service.name.encode() + pack(f"<{len(topics)}Q", *topics)
        return pack("<I", len(body)) + body

    def open(self) -> Operation[None]:
        self.hello()  # raises for wrong arguments
        self.deadline = 0.0
        self.wake()
        yield from self.until(OPEN_OR_CLOSE, lambda: self.opened, "no replica has accepted the connection")

    def abort(self, error: Error) -> None:
        super().abort(error)
        if self._dialing:
            self._dialing.add_done_callback(lambda dial: None if dial.exception() else dial.result().close())
            self._dialing = None

    def step(self, now: float) -> None:
        if self.streams:
            self._read(self.streams[0], now)
        if not self.streams:
            self.dial(now)

    def dial(self, now: float) -> None:
        if not self._dialing and now >= self._dial_at:
            self._dial_at = now
            if self._index == 0:
                self._next_round = now + 0.02
            self._dialing = dial_replica(
                *self._service.addresses[self._index], self._service.tls, self._service.silence
            )
        self.deadline = max(now + 0.002, self._dial_at)
        if not self._dialing or not self._dialing.done():
            return
        dial, self._dialing = self._dialing, None
        error = dial.exception()
        if isinstance(error, ssl.SSLError) and error.errno == ssl.SSL_ERROR_SSL and "EOF" not in str(error):
            self._move(_code_of(str(error), _INVALID), f"{error}: check that the port has TLS, and the certificates")
        elif error:
            self._move(_FAILED, str(error))
        else:
            self.streams.append(dial.result())
            self.streams[0].outgoing += self.hello()
            self._heard, self._buffered, self.deadline = now, 0, now + self._service.silence

    def _read(self, stream: Stream, now: float) -> None:
        data = stream.incoming
        if len(data) != self._buffered or not stream.limit:
            self._heard = now
        length = 0
        while len(data) >= 4:
            length = int.from_bytes(data[:4], "little")
            if not 0 < length <= (_MAX_FRAME if self.welcomed else _MAX_HELLO):
                return self._move(_INVALID, "another kind of server answers: check the port, and whether it has TLS")
            if len(data) < 4 + length:
                break
            kind, body = data[4], bytes(data[5 : 4 + length])
            del data[: 4 + length]
            if kind == _ERROR:
                return self.on_error(body[0], printable(body[1:]))
            if kind == _WELCOME and not self.welcomed:
                self.history, self.trouble = f"{unpack_from('<Q', body)[0]:016x}", ""
                self.on_frame(kind, body)
                self.welcomed = self.opened = True
                self._failures.clear()
            elif self.welcomed and kind != _WELCOME:
                self.on_frame(kind, body)
        self._buffered, stream.limit = len(data), max(READ_AHEAD, 4 + length)
        self.deadline = self._heard + self._service.silence
        if stream.ended:
            return self._move(_code_of(stream.ended, _FAILED), stream.ended)
        if now >= self.deadline:
            return self._move(_FAILED, f"silent for {self._service.silence} s: raise silence for a distant replica")
        return None

    def on_error(self, code: int, text: str) -> None:
        # Replicas of 0.3.0 and earlier call a late hello invalid.
        late = code == _INVALID and time.monotonic() >= self._dial_at + _HELLO_TIMEOUT
        self._move(_UNAVAILABLE if late or code > _FORGOTTEN else code, text)

    def disconnect(self) -> None:
        self.welcomed = False
        while self.streams:
            self.streams.pop().close()

    def _move(self, code: int, text: str) -> None:
        """Goes on to the next address, or gives up if the answers of a whole round are final."""
        welcomed = self.welcomed
        self.disconnect()
        host, port = self._service.addresses[self._index]
        self._index = (self._index + 1) % len(self._service.addresses)
        self._dial_at = 0.0 if self._index else self._next_round
        if welcomed:
            self.trouble = f"{host}:{port}: {text}"
            return
        self._failures.append((code, f"{host}:{port}: {text}"))
        codes = [code for code, _ in self._failures]
        if len(codes) == len(self._service.addresses) or not self.opened:
            self.trouble = "; ".join(text for _, text in self._failures)
        if len(codes) == len(self._service.addresses):
            self._failures.clear()
            # One wrong address must not end a working client while the other replicas restart. But the cause of a
            # denial is in the client, such as an expired certificate, so one of two is enough.
            needed = (len(codes) + 1) // 2 if _DENIED in codes else len(codes) // 2 + 1
            enough = sum(code >= _INVALID for code in codes) >= needed
            final = enough or max(codes) >= (_CONFLICT if self.opened else _INVALID)
            if final and _UNAVAILABLE not in codes:
                raise _ERRORS.get(max(codes), Error)(self.trouble)


class Commands(Port):
    """A session. It keeps each command until its result arrives, and sends all of them again on a new connection."""

    def __init__(self, service: Service | str) -> None:
        super().__init__(service)
        self.session = Session("", 0, "")
        self.max_command = 0
        self._unsent: deque[Command] = deque()
        self._sent: deque[Command] = deque()  # commands that the present connection has sent, and that are unanswered
        self._answered_bytes = 0  # length of all answered commands
        self._received = self._acknowledged = 0  # numbers of results
        self._kept = 0  # bytes of the results that are not acknowledged
        self._acknowledge_at = math.inf
        self._closing = False

    def hello(self) -> bytes:
        self._unsent.extendleft(reversed(self._sent))
        self._sent.clear()
        return self.encode_hello(_COMMANDS, self.session, Position(event=self._received))

    def on_frame(self, kind: int, body: bytes) -> None:
        if kind == _WELCOME:
            number, secret, self.max_command = unpack_from("<8xQ16s8xI", body)
            self.session = self.session if self.session.id else Session(self.history, number, secret.hex())
        elif kind == _RESULT:
            if not self._sent or unpack_from("<Q", body)[0] != self._received + 1:
                raise Error(f"a replica has sent a result out of order, after result {self._received}")
            command = self._sent.popleft()
            self._received, self._answered_bytes = command.number, command.end
            self._kept += len(body)
            command.data, command.result = b"", body[8:]
            self.answered.append(command.number)

    def on_error(self, code: int, text: str) -> None:
        if self.welcomed and _INVALID <= code <= _FORGOTTEN:
            raise _ERRORS.get(code, Error)(f"{text} (the session has ended after result {self._received})")
        super().on_error(code, text)

    def step(self, now: float) -> None:
        super().step(now)
        if not self.welcomed:
            return
        outgoing = self.streams[0].outgoing
        if self._acknowledged < self._received:
            self._acknowledge_at = min(self._acknowledge_at, now + 1)
            if self._unsent or self._closing or self._kept >= 1 << 20 or now >= self._acknowledge_at:
                outgoing += _NUMBERED.pack(9, _ACKNOWLEDGEMENT, self._received)
                self._acknowledged, self._kept, self._acknowledge_at = self._received, 0, math.inf
            self.deadline = min(self.deadline, self._acknowledge_at)
        while self._unsent:
            command = self._unsent.popleft()
            self._sent.append(command)
            outgoing += _NUMBERED.pack(9 + len(command.data), _COMMAND, command.number) + command.data

    def _unanswered(self) -> int:
        return len(self._sent) + len(self._unsent)

    def _submitted_bytes(self) -> int:
        commands = self._unsent or self._sent
        return commands[-1].end if commands else self._answered_bytes

    def submit(self, data: Bytes) -> Operation[Command]:
        def has_room() -> bool:
            full = self._unanswered() >= _WINDOW or self._submitted_bytes() - self._answered_bytes >= _WINDOW_BYTES
            return not self.error and not self._closing and not full

        data = to_bytes(data)
        if len(data) > self.max_command:
            raise ValueError(f"a command has {len(data)} bytes, and the service allows {self.max_command}")
        limit = f"the limit is {_WINDOW} commands or {_WINDOW_BYTES >> 20} MiB"
        waiting = f"too many commands are unanswered, and this one was not submitted: {limit}"
        yield from self.until(ROOM, has_room, waiting)
        self.wake()
        command = Command(self._received + self._unanswered() + 1, data, self._submitted_bytes() + len(data))
        self._unsent.append(command)
        return command

    def result(self, command: Command) -> Operation[bytes]:
        waiting = f"command {command.number} is unanswered and can still be applied, so do not submit it again"
        yield from self.until(command.number, lambda: command.result is not None, waiting)
        return command.result or b""

    def call(self, data: Bytes) -> Operation[bytes]:
        return (yield from self.result((yield from self.submit(data))))

    def in_doubt(self) -> str:
        count = self._unanswered()
        return f"a cancelled task has left {count} commands unanswered, and they may not be applied" if count else ""

    def finish(self) -> Operation[None]:
        self._closing = True
        if not self.reported:
            waiting = "commands are unanswered: retire the session to learn which of them were applied"
            yield from self.until(OPEN_OR_CLOSE, lambda: not self._unanswered(), waiting)
        self.wake()
        yield from self.until(
            OPEN_OR_CLOSE, lambda: self.error or not self.welcomed or self._acknowledged == self._received, ""
        )


class Retirement(Port):
    """A request to end a session."""

    def __init__(self, service: Service | str, session: Session) -> None:
        super().__init__(service)
        self._session = Session(*session)
        self.history, self.last = self._session.history, 0
        if not 0 < self._session.id < 1 << 64 or not re.fullmatch("[0-9a-fA-F]{32}", self._session.secret):
            raise ValueError("not a session: pass what Client.session has returned")

    def dial(self, now: float) -> None:
        self.deadline = math.inf
        if not self.opened:  # the welcome is the whole answer
            super().dial(now)

    def hello(self) -> bytes:
        return self.encode_hello(_RETIRE, self._session, Position())

    def on_frame(self, kind: int, body: bytes) -> None:
        if kind == _WELCOME:
            (self.last,) = unpack_from("<32xQ", body)


@dataclass
class _Query:
    data: bytes
    outcome: Answer | Error | None = None
    abandoned: bool = False  # whether its caller no longer waits
    sent: float = 0.0  # when it was last sent
    stalls: int = 0


class Querying(Port):
    """Sends queries one at a time. An answer is returned only whole, so any failure of a replica repeats the query."""

    def __init__(self, service: Service | str) -> None:
        super().__init__(service)
        self._queries: deque[_Query] = deque()
        self._answer: io.BytesIO | None = None  # None unless the first query is under way on the present connection

    def hello(self) -> bytes:
        self.history = ""  # each answer has its own
        return self.encode_hello(_QUERIES, None, Position())

    def on_frame(self, kind: int, body: bytes) -> None:
        if self._answer and kind == _DATA:
            self._answer.write(body)
        elif self._answer and kind == _END:
            self._complete(Answer(self._answer.getvalue(), Position(self.history, *unpack_from("<QI", body))))

    def _complete(self, outcome: Answer | Error) -> None:
        self.answered.append(id(self._queries[0]))
        self._queries.popleft().outcome, self._answer = outcome, None

    def on_error(self, code: int, text: str) -> None:
        if self._answer and code in (_INVALID, _DENIED):
            raise _ERRORS.get(code, Error)(text)
        cure = ": replicas of Stampede 0.3.0 and earlier answer no queries" if "unknown purpose" in text else ""
        super().on_error(code, text + cure)

    def _move(self, code: int, text: str) -> None:
        query = self._queries[0] if self._answer else None
        super()._move(code, text)
        # The query may be the cause if the replica gives no reason, or that with which 0.4.0 ends a slow query.
        suspect = code == _FAILED or text.endswith("more than a second behind the others")
        if query and suspect and time.monotonic() >= query.sent + self._service.silence:
            query.stalls += 1
            if query.stalls == _MAX_STALLS:
                raise Error(
                    f"replicas have stalled {query.stalls} times during this query: "
                    f"make it cheaper, raise silence, or upgrade those of Stampede 0.4.0: {text}"
                )

    def disconnect(self) -> None:
        super().disconnect()
        self._answer = None

    def step(self, now: float) -> None:
        if self.welcomed and not self._answer:  # a replica is silent between queries, and closes an idle connection
            self._heard = now
            if self.streams[0].ended:
                self.disconnect()
        while self._queries and self._queries[0].abandoned:
            self._queries.popleft()
            if self._answer:  # the rest of that answer may be long
                self.disconnect()
        try:
            if self._queries or self.streams or self._dialing or not self.opened:
                super().step(now)
        except Error as error:
            if not self.opened:
                raise
            self.disconnect()
            self.deadline = now
            if self._queries:
                self._complete(error)
        if self.welcomed and self._queries and not self._answer:
            data, self._answer = self._queries[0].data, io.BytesIO()
            self.streams[0].outgoing += pack("<IB", 1 + len(data), _QUERY) + data
            self._queries[0].sent = now
        if not self._queries and self.opened and (self.welcomed or not (self.streams or self._dialing)):
            self.deadline = math.inf

    def query(self, data: Bytes) -> Operation[Answer]:
        query = _Query(to_bytes(data))
        if len(query.data) > _MAX_QUERY:
            raise ValueError(f"a query has {len(query.data)} bytes, and can have {_MAX_QUERY}")
        if self.error:
            self.fail()
        self.wake()
        self.deadline = 0.0
        try:
            self._queries.append(query)
            yield from self.until(id(query), lambda: query.outcome, "the query is unanswered")
        finally:
            query.abandoned = True
        if isinstance(query.outcome, Error):
            raise query.outcome
        assert query.outcome
        return query.outcome


class _Unread(NamedTuple):
    event: Event
    after: Position  # the position from which a follower gets this event next
    offset: int  # estimate of the memory of all earlier events


class Following(Port):
    """A follower. Reading pauses while the program is behind. A new connection resumes after the last event read."""

    def __init__(self, service: Service | str, after: Position | None, topics: Iterable[int]) -> None:
        super().__init__(service)
        self._topics = tuple(topics)
        self._read_to = Position(*after or ())
        self.history = self._read_to.history
        self._events: deque[_Unread] = deque()
        self._all_bytes = 0  # estimate of the memory of all events so far

    @property
    def position(self) -> Position:
        read_to = self._read_to  # first, because this takes no lock, and on_frame changes it last
        with suppress(IndexError):
            return self._events[0].after
        return read_to

    @property
    def _bytes(self) -> int:
        return self._all_bytes - self._events[0].offset if self._events else 0

    def hello(self) -> bytes:
        return self.encode_hello(_FOLLOW, None, self._read_to, self._topics)

    def on_frame(self, kind: int, body: bytes) -> None:
        if kind == _WELCOME:
            self._read_to = self._read_to._replace(history=self.history)
        elif kind in (_EVENT, _HEARTBEAT):
            position = Position(self.history, *unpack_from("<QI", body))
            if kind == _EVENT:
                if position.event <= self._read_to.event:
                    raise Error(f"a replica has sent event {position.event} after event {self._read_to.event}")
                event = Event(body[20:], unpack_from("<12xQ", body)[0], position)
                self._events.append(_Unread(event, self._read_to, self._all_bytes))
                self._all_bytes += len(event.data) + _EVENT_OVERHEAD
            if position.event and position.event >= self._read_to.event:
                self._read_to = position

    def step(self, now: float) -> None:
        super().step(now)
        if self.welcomed and self._bytes >= READ_AHEAD:
            self.streams[0].limit = 0

    def receive(self) -> Operation[Event]:
        yield from self.until(EVENT, lambda: self._events, "no event has arrived")
        event = self._events[0].event
        if READ_AHEAD <= self._bytes < READ_AHEAD + len(event.data) + _EVENT_OVERHEAD:  # reading can go on
            self.wake()
        del self._events[0]  # unlike popleft, this gives signal handlers no turn
        return event

    def put_back(self, event: Event) -> None:
        offset = self._all_bytes - self._bytes - len(event.data) - _EVENT_OVERHEAD
        self._events.appendleft(_Unread(event, Position(self.history, event.position.event - 1), offset))

    def abort(self, error: Error) -> None:
        super().abort(error)
        if isinstance(error, ClosedError):
            self._read_to = self.position
            self._events.clear()
