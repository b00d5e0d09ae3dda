"""Tests of examples/evs.py. TestExamples runs them, with a daemon at STAMPEDE_SOCKET."""

import os
import signal
import subprocess
import sys
import tempfile
import unittest

import evs


class Tests(unittest.TestCase):
    def open(self, deliver, confchg=lambda *_: None, group=b"test"):
        handle = evs.Evs(deliver, confchg)
        self.addCleanup(handle.close)
        handle.join(group)
        return handle

    def send(self, handle, *messages):
        for message in messages:
            while not handle.send(message):
                pass

    def test_an_exception_reaches_the_caller_and_keeps_the_event(self):
        for how in (evs.ONE, evs.ALL):
            received, failing, raised = [], ["configuration", b"two"], []

            def note(event, received=received, failing=failing):
                if event in failing:
                    failing.remove(event)
                    raise KeyError(event)
                received.append(event)

            handle = self.open(lambda _, m, note=note: note(m), lambda *_, note=note: note("configuration"))
            self.send(handle, b"one", b"two", b"three")
            while b"three" not in received:
                try:
                    handle.dispatch(how)
                except KeyError as error:
                    raised += error.args
            self.assertEqual(raised, ["configuration", b"two"])
            self.assertEqual(received, ["configuration", b"one", b"two", b"three"])

    def test_a_signal_interrupts_the_wait(self):
        handle = self.open(print)
        handle.dispatch(evs.ONE)  # the configuration
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        with self.assertRaises(KeyboardInterrupt):
            signal.setitimer(signal.ITIMER_REAL, 0.01)
            handle.dispatch(evs.ONE)

    def test_names_differ_after_a_zero_byte(self):
        received = []
        a, b = self.open(lambda _, m: received.append(m), group=b"g\0a"), self.open(lambda *_: None, group=b"g\0b")
        self.send(b, b"to b")
        b.dispatch(evs.ONE)
        b.dispatch(evs.ONE)
        self.send(a, b"to a")
        while not received:
            a.dispatch(evs.ONE)
        self.assertEqual(received, [b"to a"])

    def test_errors_give_the_cause(self):
        self.assertRaisesRegex(evs.Error, "max-message", self.open(print).send, bytes(2 << 20))
        with tempfile.TemporaryDirectory() as empty:
            variables = {**os.environ, "STAMPEDE_SOCKET": f"{empty}/s"}
            done = subprocess.run([sys.executable, evs.__file__], env=variables, capture_output=True, check=False)
        self.assertEqual(done.returncode, 1)
        self.assertRegex(done.stderr, rb"^evs.py: no daemon runs at .*: start one")


if __name__ == "__main__":
    unittest.main()
