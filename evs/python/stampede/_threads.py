"""Threads that leave signals to the program."""

from __future__ import annotations

import signal
import threading
from collections.abc import Callable

# A fault goes to the thread that has caused it, and faulthandler could not report one that is blocked.
_SIGNALS = set(map(int, signal.valid_signals())) - {signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV}


def start_thread(target: Callable[[], None], name: str, *, daemon: bool) -> threading.Thread:
    """Starts a thread that blocks signals. Otherwise it would get those that the program has blocked in its own."""
    thread = threading.Thread(target=target, name=name, daemon=daemon)
    # Under gevent, start lets other greenlets run this function, so restoring the whole mask could block them for good.
    added = _SIGNALS - signal.pthread_sigmask(signal.SIG_BLOCK, ())
    try:
        signal.pthread_sigmask(signal.SIG_BLOCK, added)
        thread.start()
    finally:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, added)
    return thread
