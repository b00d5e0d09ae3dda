"""Calls under overload, in simulated time. The service applies 100 commands a second, in their order."""

import struct
import unittest
from collections import deque
from types import SimpleNamespace
from unittest.mock import patch

from stampede import _services


class Overload(unittest.TestCase):
    def setUp(self):
        self.now, self.callers, self.applied = 0.0, deque(), 0
        clock = SimpleNamespace(monotonic=lambda: self.now)
        for replaced in patch.object(_services, "time", clock), patch.object(_services.Port, "step", lambda *_: None):
            replaced.start()
            self.addCleanup(replaced.stop)
        self.session = _services.Commands("replica:1")
        self.session.streams = [SimpleNamespace(outgoing=bytearray())]
        self.session._link = self.session.streams[0]
        self.now = 0.01
        self.session.on_frame(4, struct.pack("<8xQ16s8xI", 1, bytes(16), 1000))

    def offer(self, rate, seconds, timeout=1.0, serves=True):
        """Returns the numbers of answers and failures of callers who give up after a second."""
        answers = failures = 0
        for tick in range(round(seconds * 100)):
            self.now += 0.01
            while self.callers and self.now - self.callers[0][0] >= 1:
                _, call, answered = self.callers.popleft()
                if answered():
                    self.assertEqual(list(call), [])
                    answers += 1
                else:
                    call.close()
                    failures += 1
            if serves and self.session._sent:
                self.applied += 1
                self.session.on_frame(6, struct.pack("<Q", self.applied))
            for _ in range((tick + 1) * rate // 100 - tick * rate // 100):
                call = self.session.call(b"", timeout)
                self.callers.append((self.now, call, next(call)[1]))
            self.session.step(self.now)
        return answers, failures

    def test_answers_continue_and_the_backlog_ends(self):
        for timeout in 1.0, None:  # None is a task that is cancelled
            with self.subTest(timeout):
                self.offer(300, 8, timeout)
                self.assertGreater(self.offer(300, 5, timeout)[0], 400)
                self.offer(50, 3, timeout)
                self.assertEqual(self.offer(50, 10, timeout)[1], 0)

    def test_a_pause_fails_no_call(self):
        self.offer(50, 0.9, serves=False)
        self.assertEqual(self.offer(50, 4)[1], 0)

    def test_calls_that_expire_in_an_outage_are_never_sent(self):
        self.session._link = None
        self.offer(50, 5)
        self.offer(0, 2)
        self.session._link = self.session.streams[0]
        self.offer(1, 1)
        self.assertEqual((self.offer(0, 2), self.applied), ((1, 0), 1))
