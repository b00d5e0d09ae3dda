"""Delivers the last commands of an asyncio Client that the program has not closed. Its event loop may have ended."""

from __future__ import annotations

import asyncio
import select
import threading
from collections.abc import Callable
from contextlib import suppress

from . import _exit
from ._drivers import CLOSE_TIMEOUT, LoopDriver, Protocol, deadline_after, log, remaining, warn_unclosed
from ._errors import ClosedError, Error
from ._stream import Stream
from ._threads import start_thread


class ClientDriver(LoopDriver):
    """A LoopDriver that goes on without the event loop if its Client is dropped, or is still open at exit."""

    def __init__(self, protocol: Protocol, timeout: float | None) -> None:
        super().__init__(protocol, timeout)
        self._at_exit = _AtExit(self._close_at_exit)
        self._thread: threading.Thread | None = None  # finishes the commands of a dropped Client
        self._has_left_loop = False

    async def open(self) -> None:
        await super().open()
        _exit.add(self._at_exit)
        _exit.cover_worker()

    def _stop(self, error: Error | None = None) -> None:
        _exit.discard(self._at_exit)
        super()._stop(error)

    def drop(self, name: str) -> None:
        if not self._loop or not self._is_open() or not self._protocol.in_doubt():
            _exit.discard(self._at_exit)
            super().drop(name)
            return
        try:
            self._loop.call_soon_threadsafe(self._finish_on_thread)
        except RuntimeError:  # The loop is closed.
            self._finish_on_thread()
        warn_unclosed(name)

    def _finish_on_thread(self) -> None:
        def finish() -> None:
            try:
                _finish(self._protocol, CLOSE_TIMEOUT)
            except Error as error:
                log.warning("stampede: %s", error)
            _exit.discard(self._at_exit)

        if self._is_open():
            self._leave_loop()
            with suppress(RuntimeError):  # No thread can start during the exit, which then does the work.
                self._thread = start_thread(finish, "stampede close", daemon=True)

    def _close_at_exit(self, timeout: float | None) -> None:
        if not self._loop or not self._is_open():
            return
        if self._thread:
            self._thread.join()
        elif self._loop.is_running():  # A daemon thread runs it, and owns the protocol.
            if self._protocol.in_doubt():
                asyncio.run_coroutine_threadsafe(self.close(timeout), self._loop).result(timeout and timeout + 1)
        else:
            self._leave_loop()
            _finish(self._protocol, timeout)

    def _leave_loop(self) -> None:
        """Makes the event loop forget the protocol. That loop must not be running on another thread."""
        self._unwatch()
        self._protocol.wake = self._protocol.unwatch = lambda: None
        self._has_left_loop = True

    def _advance(self, readable: Stream | None = None) -> None:
        if not self._has_left_loop:  # A callback may have been scheduled before.
            super()._advance(readable)


class _AtExit:
    """Gives a function the method that module _exit calls."""

    def __init__(self, close: Callable[[float | None], None]) -> None:
        self._close = close

    def close(self, timeout: float | None) -> None:
        self._close(timeout)


def _finish(protocol: Protocol, timeout: float | None) -> None:
    """Closes a protocol, and does its I/O on the calling thread. It raises if something may be lost."""
    deadline = deadline_after(timeout)
    try:
        for _, condition, waiting in protocol.close():
            protocol.advance()
            if condition():
                continue
            if not remaining(deadline):
                raise protocol.timed_out(waiting)
            poller = select.poll()
            for stream in protocol.streams:
                if interest := stream.interest():
                    poller.register(stream.socket, interest)
            poller.poll(remaining(min(deadline, protocol.deadline)) * 1000)
    finally:
        protocol.abort(ClosedError("this object is closed"))
