"""Calls and queries under overload, in simulated time."""

import math
import struct
import unittest
from collections import deque
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import stampede
from stampede import _admission, _queries, _services
from support import interruptions


class Vectors(unittest.TestCase):
    """Runs the test vectors of the Go package, which explain their lines."""

    def test_the_queue_follows_the_vectors(self):
        text = (Path(__file__).parents[3] / "internal/replication/admission/testdata/queue.txt").read_text()
        for paragraph in text.split("\n\n")[1:]:
            title, *lines = paragraph.splitlines()
            self.queue = _admission.Queue()
            self.tickets = {}
            for line in lines:
                at, steps = line.split(" ", 1)
                for step in steps.split("; "):
                    action, _, want = step.partition(" = ")
                    self.assertEqual(self.do(int(at), *action.split()) or "", want, f"{title}: {at} {step}")

    def do(self, now, verb, call="", under_way=0):
        queue = self.queue
        name, _, timeout = call.partition(":")
        if timeout:
            seconds = int(timeout) if timeout.isdigit() else {"patient": math.inf, "cancels": None}[timeout]
            self.tickets[name] = _services.Call(now, seconds, data=name)
        ticket = self.tickets.get(name)
        return {
            "push": lambda: queue.push(ticket, int(under_way)),
            "admit": lambda: queue.admit(now, ticket, int(under_way)),
            "fits": lambda: str(queue.fits(now, ticket, int(under_way))).lower(),
            "back": lambda: queue.put_back([ticket]),
            "leave": lambda: queue.leave(now, ticket),
            "answer": lambda: queue.note_answer(now, ticket),
            "drain": lambda: " ".join(self.drain(now, queue.next)),
            "bypass": lambda: " ".join(self.drain(now, queue.next_unless_at_risk)),
        }[verb]()

    def drain(self, now, choose):
        while (ticket := choose(now)) and self.queue.fits(now, ticket, 0):
            self.queue.admit(now, ticket, 0)
            yield ticket.data


class Overload(unittest.TestCase):
    """The service applies 100 commands a second, in their order."""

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

    def test_submit_does_not_defeat_the_admission_of_calls(self):
        self.offer(300, 8)
        answers = 0
        for _ in range(10):
            list(self.session.submit(b""))
            answers += self.offer(300, 1)[0]
        self.assertGreater(answers, 900)

    def test_submit_neither_overtakes_nor_loses_a_held_call_even_if_it_is_interrupted(self):
        self.session._link = None
        for attempt in interruptions():
            self.session._unsent.clear()
            call = self.session.call(b"call", None)
            next(call)
            attempt(list, self.session.submit(b"submit"))
            list(self.session.submit(b"submit"))
            first, *others = self.session._unsent
            self.assertEqual((first.data, {command.data for command in others}), (b"call", {b"submit"}))
            self.assertIs(first.call.command, first)

    def test_a_held_call_says_that_it_was_not_sent_when_the_session_ends(self):
        self.session._link = None
        for cause in (
            stampede.Error,
            stampede.ClosedError,
            stampede.DeniedError,
            stampede.ConflictError,
            stampede.ForgottenError,
        ):
            self.session.error = None
            call = self.session.call(b"", None)
            next(call)
            self.session.error = cause("why")
            with self.assertRaisesRegex(cause, "why") as raised:
                next(call)
            self.assertIsInstance(raised.exception, stampede.NotSentError)


class SlowLink:
    """A connection to a replica that cuts each batch after its first query, which takes some seconds."""

    failure = None

    def __init__(self, seconds):
        self.seconds = seconds
        self.outgoing = bytearray()
        self.due = deque()

    def frames(self, now):
        self.heard = now
        if len(self.outgoing) > 9:  # That is the length of a batch with one empty query.
            self.due.append((now, _queries._CUT))
        if self.outgoing:
            self.due.append((now + self.seconds, _queries._END))
        self.outgoing.clear()
        while self.due and self.due[0][0] <= now:
            yield self.due.popleft()[1], bytes(12)

    def close(self):
        self.due.clear()


class Readers(unittest.TestCase):
    def offer(self, seconds, timeout, arrivals):
        """Returns the answers and failures in the last 5 of 10 s. Callers leave after 1 s, but the first at once."""
        now = 0.0
        reader = _queries.Querying("replica:1")
        reader.search = lambda _: SlowLink(seconds)
        callers = {}
        outcomes = []
        with patch.object(_queries, "time", SimpleNamespace(monotonic=lambda: now)):
            for tick in range(1000):
                now = tick / 100
                for _ in range(arrivals(len(callers))):
                    query = reader.query(b"", timeout)
                    callers[query] = now + 1 if tick or callers else now, next(query)[1]
                reader.step(now)
                for query, (deadline, answered) in list(callers.items()):
                    if answered() or now >= deadline:
                        if now >= 5:
                            outcomes.append(bool(answered()))
                        query.close()
                        del callers[query]
        return outcomes.count(True), outcomes.count(False)

    def test_a_quick_batch_lifts_the_limit_of_slow_ones(self):
        reader = _queries.Querying("replica:1")
        lane = _queries._Lane(SlowLink(0), "")
        lane.send([_queries._Query(0, 1) for _ in range(3)], 0)
        lane.cut(0.03)
        reader._on_frame(lane, _queries._END, bytes(12), 0.05)
        self.assertEqual((lane.batch_limit(5), lane.batch_limit(1000)), (1, 2))
        lane.send([_queries._Query(0, 1)], 1)
        reader._on_frame(lane, _queries._END, bytes(12), 1.02)
        self.assertEqual(lane.batch_limit(1000), _queries._MAX_BATCH)

    def test_busy_workers_lose_no_query(self):
        for timeout in 1.0, None:
            self.assertEqual(self.offer(0.035, timeout, lambda waiting: 200 - waiting)[1], 0)

    def test_answers_continue_under_overload(self):
        for seconds in 0.2, 0.6:
            for timeout in 1.0, None:
                self.assertGreater(self.offer(seconds, timeout, lambda _: 2)[0], 0.7 * 5 * 16 / seconds)
