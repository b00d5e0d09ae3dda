"""Exit handlers that can be removed without a trace.

Before Python 3.14, atexit.unregister leaves an empty slot, and each later call of it walks over all of them. So
handlers that are registered with no foreign one between them share a slot. That keeps the order of all handlers.
"""

from __future__ import annotations

import atexit
import os
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial

_Handler = Callable[[], None]
# This counts the empty slots, too, so it changes with each registration.
_count_slots: Callable[[], int] | None = getattr(atexit, "_ncallbacks", None) if sys.version_info < (3, 14) else None
_last_slot: dict[int, dict[_Handler, None]] = {}  # its handlers, by the number of slots after its registration
os.register_at_fork(after_in_child=_last_slot.clear)  # multiprocessing may empty atexit in the child


def register(handler: _Handler) -> Callable[[], object]:
    """Has the effect of atexit.register, and returns a function that undoes it."""
    if not _count_slots:
        atexit.register(handler)
        return partial(atexit.unregister, handler)
    count = _count_slots()
    handlers = _last_slot.get(count)
    if handlers is None:
        handlers = {}
        atexit.register(_run, handlers)
        _last_slot.clear()
        _last_slot[count + 1] = handlers
    handlers[handler] = None
    return partial(handlers.pop, handler, None)


def _run(handlers: dict[_Handler, None]) -> None:
    _last_slot.clear()
    with ExitStack() as stack:  # It calls all of them, the last one first, even if some raise.
        for handler in list(handlers):
            stack.callback(handler)
