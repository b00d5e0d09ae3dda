"""Closes objects at exit, after all code that may still use them, such as the flush of a log handler."""

from __future__ import annotations

import atexit
import os
import sys
import threading
from contextlib import ExitStack
from typing import Protocol

from ._threads import start_thread

TIMEOUT: float | None = 10.0  # seconds for each object


class _Driver(Protocol):
    def close(self, timeout: float | None) -> None: ...


# This also keeps the garbage collector from closing the sockets of a dropped object before its driver has ended.
_drivers: dict[_Driver, None] = {}
_worker_pid = 0  # the worker of multiprocessing in which _start_closing is registered


def add(driver: _Driver) -> None:
    _drivers[driver] = None
    if not _AfterExitHandlers.registered:
        _AfterExitHandlers.registered = True
        atexit.register(_AfterExitHandlers())


def discard(driver: _Driver) -> None:
    _drivers.pop(driver, None)


def _close_all() -> None:
    with ExitStack() as stack:  # It closes all of them, the last one first, even if some raise.
        for driver in _drivers.copy():
            stack.callback(driver.close, TIMEOUT)


class _AfterExitHandlers:
    """An exit handler cannot ask to run last. But CPython releases all handlers when they have run.

    Threads still run then, and Python prints an exception to the standard error. The log's handlers are closed.
    """

    registered = False

    def __call__(self) -> None:
        if sys.implementation.name != "cpython":
            _close_all()

    def __del__(self) -> None:
        _AfterExitHandlers.registered = False  # A worker of multiprocessing may release the handlers of its parent.
        _close_all()


def cover_worker() -> None:
    """Has the objects closed also if this is a forked worker of multiprocessing, which may skip atexit."""
    global _worker_pid  # noqa: PLW0603
    multiprocessing = sys.modules.get("multiprocessing")
    util = sys.modules.get("multiprocessing.util")
    if not (multiprocessing and util and multiprocessing.parent_process()):
        return
    if _worker_pid != os.getpid() and multiprocessing.get_start_method(allow_none=True) != "spawn":
        _worker_pid = os.getpid()
        util.Finalize(None, start_thread, (_close_after_threads, "stampede close"), {"daemon": False}, exitpriority=0)


def _close_after_threads() -> None:
    """A worker runs its finalizers before it waits for its threads, which may still use the objects."""
    name = threading.current_thread().name  # Two threads that close must not wait for each other.
    while others := [t for t in threading.enumerate() if t.name != name and not t.daemon and t.is_alive()]:
        others[0].join()
    _close_all()
