"""What the drivers do for every protocol."""

import asyncio
import socket
import threading
import unittest
from unittest.mock import patch

from stampede import _drivers, _stream


class Unanswered(_drivers.Protocol):
    """A protocol that never finishes, and has no timer of its own."""

    def open(self):
        yield from ()

    def step(self, now):
        pass

    def finish(self):
        yield from self.until(_drivers.OPEN_OR_CLOSE, lambda: False, "commands are unanswered")


class Dropping(unittest.TestCase):
    def test_a_dropped_object_gives_up_and_logs_why(self):
        with patch.object(_drivers, "CLOSE_TIMEOUT", 0.01), self.assertLogs("stampede") as logged:
            driver = _drivers.ThreadDriver(Unanswered(), None)
            with self.assertWarns(ResourceWarning):
                driver.drop("object")
            driver._thread.join()
        self.assertIn("timed out: commands are unanswered", logged.output[0])

    def test_a_finalizer_that_closes_on_the_drivers_thread_does_not_wait_for_itself(self):
        with patch.object(_drivers, "CLOSE_TIMEOUT", 0.01), self.assertLogs("stampede") as logged:
            driver = _drivers.ThreadDriver(protocol := Unanswered(), None)
            finalizers = [driver.close]
            protocol._exchange = lambda: finalizers and finalizers.pop()(None)
            with driver._lock:
                driver._wake()
            driver._thread.join()
        self.assertIn("timed out: commands are unanswered", logged.output[0])


class Draining(unittest.TestCase):
    """A cancelled task closes an object whose outgoing bytes, such as commands, do not fit into the socket."""

    data = bytes(4 << 20)

    def cancel(self):
        """Returns the peer's socket after the event loop has ended, and the thread that goes on writing."""
        own, peer = socket.socketpair()
        self.addCleanup(peer.close)
        protocol = Unanswered()
        protocol.streams = [_stream.Stream(own)]
        protocol.streams[0].outgoing += self.data

        async def main():
            driver = _drivers.LoopDriver(protocol, None)
            await driver.open()
            await driver.close_cancelled()

        before = set(threading.enumerate())
        with patch.object(_drivers, "CLOSE_TIMEOUT", None):
            asyncio.run(main())
        (thread,) = set(threading.enumerate()) - before
        return peer, thread

    def test_the_bytes_are_written_after_the_event_loop_has_ended(self):
        peer, _ = self.cancel()
        self.assertEqual(sum(map(len, iter(lambda: peer.recv(1 << 20), b""))), len(self.data))

    def test_bytes_that_cannot_be_written_cause_a_warning(self):
        with self.assertLogs("stampede") as logs:
            peer, thread = self.cancel()
            peer.close()
            thread.join()
        self.assertIn("could not be written", logs.output[0])
