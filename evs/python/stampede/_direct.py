"""The driver of a blocking Connection. Each caller does its own I/O, and nothing happens between calls.

That suffices because a send leaves nothing behind, the daemon queues the events, and the protocol has no timers.
A thread would take signals that the program has blocked, live on in a forked child under gevent, and cost a hand-over
for each answer. Clients of services do have one, or a command whose replica fails would wait for the next call.

Callers wait in three queues: for room, for answers, and for events. The first of each queue polls a socket, and the
others sleep until they are first or have their answer. A caller holds the lock except while it polls or sleeps.

A signal handler can raise an exception anywhere, so _leave can be repeated, and derives what is left to do. It runs
twice after an exception: if two signals come together, the handler of the second interrupts the first attempt.
A handler can also call close anywhere, so close joins no queue, and only the last caller to leave closes the sockets.
"""

from __future__ import annotations

import select
import struct
import threading
import time
from collections import OrderedDict
from os import getpid
from typing import Any, NamedTuple, Union

from . import _exit
from ._drivers import (
    EVENT,
    REENTERED,
    ROOM,
    WRITTEN,
    Operation,
    Subject,
    deadline_after,
    failure,
    log,
    remaining,
    warn_unclosed,
)
from ._errors import ClosedError, DeadlineError, Error
from ._groups import Groups
from ._sending import TIME_TO_FINISH, Outgoing
from ._stream import Stream, is_from_signal_handler

# The seconds after which a poll of the request socket is repeated. The kernel does not wake a writer when a stopping
# daemon seals a full socket, and a caller that looks for the bye may read the answer for which another one polls.
_RECHECK = 0.1
# Nobody reads the answers to requests that have timed out. If they filled the socket, the daemon would stop reading.
_MAX_UNANSWERED = 128
_Call = Union[Outgoing, Operation[None]]
_SHORT_SEND = Outgoing((), 0)  # stands for each call of try_send_short, which joins no queue


class _Waiter(NamedTuple):
    call: _Call
    subject: Subject
    asleep: threading.Lock | None  # It is released to resume the caller. A caller that polls has none.

    def resume(self) -> None:
        if self.asleep and self.asleep.locked():
            self.asleep.release()


class DirectDriver:
    """Runs the operations of a connection to the daemon, and their I/O, on the calling threads."""

    def __init__(self, groups: Groups, timeout: float | None) -> None:
        self._groups = groups
        self._lock: Any = threading.RLock()  # The stubs lack _is_owned, which tells that a signal handler is calling.
        self._queues: list[OrderedDict[int, _Waiter]] = [OrderedDict() for _ in range(3)]  # The keys identify threads.
        self._writers, self._askers, self._receivers = self._queues
        self._closers: set[Operation[None]] = set()  # the calls of close that are under way
        self._aborted: list[Stream] = []  # the streams of the ended connection, whose descriptors are still open
        self._closed = False
        groups.caller = threading.current_thread
        groups.max_unanswered = _MAX_UNANSWERED
        try:
            self.run(groups.connect(), timeout)
        except BaseException:
            self.close(0)
            raise
        _exit.add(self)

    def run(self, operation: Operation[None], timeout: float | None) -> None:
        self._check_caller()
        try:
            try:
                self._lock.acquire()
                self._drive(operation, operation, timeout)
            except BaseException:
                self._leave(operation)
                raise
        except BaseException:
            self._leave(operation)
            raise

    def await_event(self, deadline: float) -> None:
        """Like run for Groups.await_event. If no other caller receives, it takes a fraction of the time."""
        groups, lock = self._groups, self._lock
        if groups.pid != getpid() or lock._is_owned():
            self._check_caller()
        operation = groups.await_event()
        try:
            try:
                lock.acquire()
                if groups.decode() or self._receive_alone(operation, deadline):
                    lock.release()
                else:
                    self._drive(operation, operation, deadline - time.monotonic())
            except BaseException:
                self._leave(operation)
                raise
        except BaseException:
            self._leave(operation)
            raise

    def _receive_alone(self, call: _Call, deadline: float) -> bool:
        """Polls and reads once, and reports whether the call is done. If it is not, the caller may remain queued."""
        receivers = self._receivers
        if receivers or not self._groups.expects_events():
            return False
        receivers[threading.get_ident()] = _Waiter(call, EVENT, None)
        self._await_events(deadline)
        # If other receivers have queued meanwhile, or close was called, _drive must resume them or close the sockets.
        if not self._groups.decode() or len(receivers) > 1 or self._closed:
            return False
        receivers.clear()
        return True

    def try_send_short(self, record: bytes, length: int) -> bool:
        """Runs Groups.try_send_short. If that has not sent the record, send waits for room or raises the reason."""
        groups, lock = self._groups, self._lock
        if groups.pid != getpid() or lock._is_owned():
            self._check_caller()
        try:
            try:
                lock.acquire()
                is_sent = groups.try_send_short(record, length)
                lock.release()
            except BaseException:
                self._leave(_SHORT_SEND)
                raise
        except BaseException:
            self._leave(_SHORT_SEND)
            raise
        return is_sent

    def send(self, message: Outgoing, timeout: float | None) -> None:
        """Like run. If there is room, it takes a fraction of the time."""
        groups, lock = self._groups, self._lock
        if groups.pid != getpid() or lock._is_owned():
            self._check_caller()
        try:
            try:
                lock.acquire()
                if groups.try_send(message):
                    lock.release()
                else:
                    self._drive(message, groups.send(message), timeout)
            except BaseException:
                self._leave(message)
                raise
        except BaseException:
            self._leave(message)
            raise

    def _check_caller(self) -> None:
        self._groups.check_process()
        if self._lock._is_owned():
            raise RuntimeError(REENTERED)

    def _drive(self, call: _Call, operation: Operation[None], timeout: float | None) -> None:
        """Runs an operation to its end, and releases the lock. After an exception, the caller must repeat _leave."""
        groups = self._groups
        deadline = deadline_after(timeout)
        expired = has_begun = False  # Even without time, there is one attempt at I/O.
        try:
            for subject, _, waiting in operation:
                if subject == WRITTEN and not has_begun:
                    has_begun, expired = True, False
                    deadline = max(deadline, deadline_after(TIME_TO_FINISH))
                if expired:
                    operation.throw(groups.timed_out(waiting))
                more = False
                if asleep := self._enqueue(call, subject):
                    self._lock.release()
                    asleep.acquire(timeout=remaining(deadline))
                    self._relock()
                elif subject in (ROOM, WRITTEN):
                    self._await_room(deadline)
                elif subject == EVENT and not groups.events.ended:
                    more = self._await_events(deadline)
                else:  # After the last event, the bye tells the reason.
                    self._wait(groups.requests, select.POLLIN, min(remaining(deadline), _RECHECK))
                    self._read_answers()
                expired = not (more or remaining(deadline))
        finally:
            self._leave(call)

    def _enqueue(self, call: _Call, subject: Subject) -> threading.Lock | None:
        """Puts the caller into the queue for a subject, and returns the lock on which it sleeps unless it is first."""
        me = threading.get_ident()
        queue = self._receivers if subject == EVENT else self._writers if subject in (ROOM, WRITTEN) else self._askers
        if me not in queue:
            if queue is not self._receivers:  # A request waits in both other queues.
                self._dequeue(call)
        elif queue[me].call is not call:
            raise RuntimeError(REENTERED)
        # The order of the writers is that of the line, in which a message that has begun is first.
        if subject == WRITTEN or next(iter(queue), me) == me or not self._groups.streams:
            queue[me] = _Waiter(call, subject, None)
            queue.move_to_end(me, last=False)
            return None
        asleep = threading.Lock()
        asleep.acquire()
        queue[me] = _Waiter(call, subject, asleep)
        return asleep

    def _queue_of(self, call: _Call) -> OrderedDict[int, _Waiter] | None:
        me = threading.get_ident()
        for queue in self._queues:
            if me in queue and queue[me].call is call:
                return queue
        return None

    def _dequeue(self, call: _Call) -> None:
        if own := self._queue_of(call):
            del own[threading.get_ident()]
        for queue in self._queues:
            if queue:
                next(iter(queue.values())).resume()
        self._resume_answered()

    def _resume_answered(self) -> None:
        if answered := self._groups.answered:
            subjects = set(answered)
            for waiter in self._askers.values():
                if waiter.subject in subjects:
                    waiter.resume()
            answered.clear()

    def _leave(self, call: _Call) -> None:
        """Ends a call in whatever state it is, and releases the lock."""
        if not self._lock._is_owned():
            if self._queue_of(call) is None:
                return
            self._lock.acquire()
        if call is _SHORT_SEND:
            self._groups.withdraw_short()
        elif isinstance(call, Outgoing):
            self._groups.withdraw(call)
        else:
            call.close()
        self._dequeue(call)
        if self._closed:
            self._close_descriptors()
        self._lock.release()

    def _close_descriptors(self) -> None:
        """Ends the work of close, unless a caller may still be polling."""
        self._groups.discard_events()  # A call that close has interrupted may have decoded some.
        while self._aborted and not self._closers and not any(self._queues):
            self._aborted.pop().close()

    def _wait(self, stream: Stream, event: int, seconds: float) -> None:
        """Polls without the lock."""
        if seconds and self._groups.streams:
            self._lock.release()
            _poll(stream, event, seconds)
            self._relock()

    def _relock(self) -> None:
        self._groups.check_process()  # Under gevent, a forked child goes on with the waits of its parent.
        self._lock.acquire()

    def _await_room(self, deadline: float) -> None:
        groups = self._groups
        if not groups.requests.refused:
            if groups.requests.full or groups.requests.outgoing:
                self._wait(groups.requests, select.POLLOUT, min(remaining(deadline), _RECHECK))
            groups.resume_writing()
        if groups.requests.refused:
            self._read_answers()  # A bye would tell the reason.

    def _await_events(self, deadline: float) -> bool:
        """Reads once, and reports whether more may wait. If it read far ahead, the daemon would see long pauses."""
        events = self._groups.events
        if events.drained:
            self._wait(events, select.POLLIN, remaining(deadline))
        try:
            return bool(self._groups.streams and events.read_once()) and not events.drained
        except MemoryError as error:  # Bytes may have left the socket without reaching the buffer.
            self._abort(failure(error))
            return False

    def _read_answers(self) -> None:
        groups = self._groups
        try:
            if groups.streams:
                groups.requests.read()
                groups.take_answers()
        except (Error, MemoryError, struct.error) as error:
            if is_from_signal_handler(error):
                raise
            if not self._closed:  # A signal handler that closes takes the answers from under this call.
                self._abort(failure(error))
        self._resume_answered()

    def _abort(self, error: Error) -> None:
        """Ends the connection and wakes all callers. The descriptors stay open, because callers may be polling them."""
        groups = self._groups
        self._aborted += groups.streams
        groups.streams = []
        groups.abort(error)
        for stream in self._aborted:
            stream.shut_down()
        for queue in self._queues:
            for waiter in queue.values():
                waiter.resume()

    def close(self, timeout: float | None) -> None:
        groups = self._groups
        _exit.discard(self)
        if groups.inherited():
            self._closed = True
            groups.disown()
        if self._closed:
            groups.close_again()
            return
        interrupts = self._lock._is_owned()
        operation = groups.close()
        try:
            self._closers.add(operation)
            self._finish(operation, deadline_after(timeout))
        finally:
            with self._lock:
                self._abort(ClosedError("this object is closed"))
                self._closed = True
                self._closers.discard(operation)
                if not interrupts:
                    self._close_descriptors()
            if not interrupts:
                self._leave(operation)  # Some versions of Python can be interrupted between a with and its lock.

    def _finish(self, operation: Operation[None], deadline: float) -> None:
        expired = False
        while True:
            with self._lock:
                if not (wait := next(operation, None)):
                    return
                if expired:
                    operation.throw(self._groups.timed_out(wait[2]))
            if seconds := remaining(deadline):
                _poll(self._groups.requests, select.POLLIN, min(seconds, _RECHECK))
                self._groups.check_process()
            with self._lock:
                self._read_answers()
            expired = not remaining(deadline)

    def drop(self, name: str) -> None:
        """Closes without waiting, because the daemon sends what it has got. It logs a loss that is already known."""
        if self._closed:
            self._close_descriptors()  # A signal handler may have closed during the last call.
            return
        try:
            self.close(0)
        except DeadlineError:
            pass
        except Error as error:
            log.warning("stampede: %s", error)
        if not self._groups.inherited():
            warn_unclosed(name)


def _poll(stream: Stream, event: int, seconds: float) -> None:
    poller = select.poll()
    poller.register(stream.socket, event)
    poller.poll(seconds * 1000)
