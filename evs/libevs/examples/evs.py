"""Extended virtual synchrony in Python, through libevs and ctypes.

As a program it sends its arguments to a group, and prints what arrives until all
these words have arrived:

    python3 evs.py hello world

This is an example of a binding. For new programs, use the package in evs/python.
"""
import collections
import ctypes as c
import os
import signal
import sys

OK, LIBRARY, TIMEOUT, TRY_AGAIN, INVALID_PARAM, IN_SHUTDOWN, SECURITY = 1, 2, 5, 6, 7, 31, 100
ONE, ALL, BLOCKING, ONE_NONBLOCKING = 1, 2, 3, 4
UNORDERED, FIFO, AGREED, SAFE = range(4)
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGALRM, signal.SIGUSR1, signal.SIGUSR2)

lib = c.CDLL("libevs.so.4")


class Group(c.Structure):
    _fields_ = [("key", c.c_char * 32)]


class IoVec(c.Structure):
    _fields_ = [("base", c.c_char_p), ("len", c.c_size_t)]


class RingId(c.Structure):
    _fields_ = [("nodeid", c.c_uint), ("seq", c.c_ulonglong)]


Handle, List = c.c_uint64, c.POINTER(c.c_uint)
Deliver = c.CFUNCTYPE(None, Handle, c.c_uint, c.c_void_p, c.c_size_t)
Confchg = c.CFUNCTYPE(None, Handle, List, c.c_size_t, List, c.c_size_t, List, c.c_size_t, c.POINTER(RingId))


class Callbacks(c.Structure):
    _fields_ = [("deliver", Deliver), ("confchg", Confchg)]


for name, arguments in {
    "evs_initialize": [c.POINTER(Handle), c.POINTER(Callbacks)],
    "evs_finalize": [Handle],
    "evs_fd_get": [Handle, c.POINTER(c.c_int)],
    "evs_x_dispatch_timed": [Handle, c.c_uint],
    "evs_x_last_error": [Handle, c.c_char_p, c.c_size_t],
    "evs_join": [Handle, c.POINTER(Group), c.c_size_t],
    "evs_leave": [Handle, c.POINTER(Group), c.c_size_t],
    "evs_mcast_joined": [Handle, c.c_int, c.POINTER(IoVec), c.c_uint],
    "evs_mcast_groups": [Handle, c.c_int, c.POINTER(Group), c.c_size_t, c.POINTER(IoVec), c.c_uint],
    "evs_membership_get": [Handle, List, List, c.POINTER(c.c_size_t)],
}.items():
    getattr(lib, name).argtypes = arguments
lib.evs_x_strerror.restype = c.c_char_p


class Error(Exception):
    def __init__(self, code, text=""):
        super().__init__(text or lib.evs_x_strerror(code).decode())
        self.code = code


def last_error(handle: Handle) -> str:
    """Returns why the connection has ended or, for handle 0, why it could not be made."""
    text = c.create_string_buffer(256)
    lib.evs_x_last_error(handle, text, len(text))
    return text.value.decode(errors="replace")


def check(code, handle=None):
    if code != OK:
        raise Error(code, last_error(handle) if handle and code in (LIBRARY, IN_SHUTDOWN, SECURITY) else "")


class Evs:
    """A handle. dispatch calls deliver(node, bytes) and confchg(members, left, joined)."""

    def __init__(self, deliver, confchg):
        # ctypes discards an exception that is raised in a callback of the library. So these
        # callbacks only store the event, and dispatch calls the program's functions.
        self.events = events = collections.deque()
        self.closed = False

        def on_deliver(_, node, message, length):
            events.append((deliver, node, c.string_at(message, length)))

        def on_confchg(_, members, m, left, l, joined, j, ring):
            events.append((confchg, members[:m], left[:l], joined[:j]))

        # The library calls these objects, so they must exist as long as the handle.
        self.callbacks = Callbacks(Deliver(on_deliver), Confchg(on_confchg))
        self.handle = Handle()
        code = lib.evs_initialize(c.byref(self.handle), c.byref(self.callbacks))
        if code != OK:
            raise Error(code, last_error(Handle(0)))

    def close(self):
        self.closed = True
        check(lib.evs_finalize(self.handle))

    def fileno(self):  # for the modules select and selectors
        fd = c.c_int()
        check(lib.evs_fd_get(self.handle, c.byref(fd)), self.handle)
        return fd.value

    def join(self, *names):
        groups = (Group * len(names))()
        for group, name in zip(groups, names):
            if len(name) > c.sizeof(Group):
                raise ValueError(f"the group name {name!r} has more than {c.sizeof(Group)} bytes")
            c.memmove(c.byref(group), name + b"", len(name))  # Group(name) would stop at a zero byte
        check(lib.evs_join(self.handle, groups, len(names)), self.handle)

    def send(self, message, guarantee=AGREED):
        """Returns False if the send queue is full: try again later."""
        code = lib.evs_mcast_joined(self.handle, guarantee, c.byref(IoVec(message, len(message))), 1)
        if code == INVALID_PARAM:
            raise Error(code, f"a message of {len(message)} bytes is too long: see the daemon's setting max-message")
        if code != TRY_AGAIN:
            check(code, self.handle)
        return code == OK

    def dispatch(self, how=ALL):
        """Calls deliver or confchg for ONE event, which it waits for, or for ALL that have arrived.

        If the function raises an exception, so does dispatch, and the event is kept: the next
        dispatch begins with it. Call dispatch again before you wait for fileno.
        """
        if how not in (ONE, ALL, BLOCKING, ONE_NONBLOCKING):
            raise Error(INVALID_PARAM)
        waits = how in (ONE, BLOCKING)
        while True:
            if not self.events:
                self._fetch(100 if waits else 0)
            try:
                event = self.events.popleft()
            except IndexError:
                if how == ONE_NONBLOCKING:
                    raise Error(TRY_AGAIN) from None
                if not waits or self.closed:
                    return
                continue
            try:
                event[0](*event[1:])
            except BaseException:
                self.events.appendleft(event)
                raise
            if how in (ONE, ONE_NONBLOCKING) or self.closed:
                return

    def _fetch(self, milliseconds: int) -> None:
        """Stores the next event. Signals are delayed meanwhile, because their handlers could raise in a callback."""
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, ())
        try:
            signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
            code = lib.evs_x_dispatch_timed(self.handle, milliseconds)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        if code != TIMEOUT:
            check(code, self.handle)

    def members(self):
        local, most = c.c_uint(), c.c_size_t(1024)
        ids = (c.c_uint * most.value)()
        check(lib.evs_membership_get(self.handle, c.byref(local), ids, c.byref(most)), self.handle)
        return local.value, ids[: most.value]


def main(words):
    missing = [os.fsencode(word) for word in words]

    def deliver(node, message):
        print(node, message.decode(errors="replace"))
        if message in missing:
            missing.remove(message)

    def confchg(members, left, joined):
        print("members", members, "left", left, "joined", joined)

    evs = Evs(deliver, confchg)
    evs.join(b"python")
    for word in words:
        while not evs.send(os.fsencode(word)):
            evs.dispatch()
    while missing:
        evs.dispatch(ONE)
    local, members = evs.members()
    assert local in members
    evs.close()


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except Error as error:
        sys.exit(f"evs.py: {error}")
