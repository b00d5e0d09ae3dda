"""The objects in ordinary situations of a process: forks, signals and its exit."""

import json
import subprocess
import sys
from contextlib import suppress

import stampede
from support import LONG, Case, interruptions

STEP = 7  # Most tests of signals skip instructions, because each attempt takes a new connection or a round trip.

# Each program has the same four objects, and a call of each that needs its peer.
OPEN = """
import os, stampede
service = stampede.Service(os.environ["SERVICE"], silence=600)
connection = stampede.Connection(timeout=None)
client, reader, follower = (k(service, timeout=None) for k in (stampede.Client, stampede.Reader, stampede.Follower))
objects = connection, client, reader, follower
connection.receive()
connection.join("own")
calls = (
    lambda: connection.send("own", b""), connection.flush, connection.receive,
    lambda: client.call(b""), lambda: reader.query(b""), follower.receive,
)
"""


class WithPeers(Case):
    def setUp(self):
        self.start_daemon()
        addresses = json.loads(self.start("service", stdout=subprocess.PIPE).stdout.readline())["Plain"]
        self.service = stampede.Service(addresses[0], silence=LONG)
        self.variables = {"SERVICE": addresses[0], "STAMPEDE_SOCKET": str(self.path)}
        self.witness = self.open("Connection", self.path)
        self.witness.receive()
        self.witness.join("g")

    def run_program(self, code):
        return self.python(code, **self.variables)

    def applied(self):
        """Returns the number of commands that the service has applied."""
        with stampede.Reader(self.service, timeout=LONG) as reader:
            return int(reader.query(b"").data)


class Forks(WithPeers):
    def test_a_child_that_is_forked_in_c_cannot_use_or_end_the_connections(self):
        program = """
import ctypes
for _ in range(3):
    connection.send("own", b"")
connection.flush()
connection.receive()  # It may decode the others, too.
if ctypes.PyDLL(None).fork() == 0:
    for call in calls:
        try:
            call()
        except RuntimeError as error:
            print(error, flush=True)
    for each in objects:
        each.close()
    os._exit(0)
os.wait()
for call in calls:
    call()"""
        self.assertEqual(self.run_program(OPEN + program).count("opened before a fork"), 6)

    def test_the_greenlets_of_a_forked_child_leave_the_connections_alone(self):
        has_gevent = (
            python
            for python in (sys.executable, "/usr/bin/python3")
            if subprocess.run(["env", python, "-c", "import gevent"], capture_output=True, check=False).returncode == 0
        )
        if not (python := next(has_gevent, None)):
            self.skipTest("needs gevent")
        program = """
import ctypes, gevent
def receive():
    try:
        return connection.receive().data
    except RuntimeError:
        return None
for fork in os.fork, lambda: ctypes.PyDLL(None).fork() or gevent.reinit() or 0:
    waiting = gevent.spawn(receive)
    gevent.sleep(0)
    done, tell = os.pipe()
    if fork() == 0:
        os.close(tell)
        gevent.select.select([done], [], [])
        os._exit(0)
    connection.send("own", b"for the parent")
    print(waiting.get())
    for call in calls * 50:
        call()
    os.close(tell)"""
        patch = "import gevent.monkey; gevent.monkey.patch_all()"
        output = self.python(OPEN + program, python=python, before=patch, **self.variables)
        self.assertEqual(output, "b'for the parent'\n" * 2)


class Signals(WithPeers):
    def test_a_blocked_signal_waits_for_the_program(self):
        program = """
import signal
assert not signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
os.kill(os.getpid(), signal.SIGTERM)
for call in calls:
    call()
print(signal.sigwait([signal.SIGTERM]) == signal.SIGTERM)"""
        self.assertEqual(self.run_program(OPEN + program), "True\n")

    def test_collecting_a_closed_connection_runs_no_code_that_would_swallow_a_signal(self):
        program = """
import gc, sys, stampede
gc.collect()
gc.disable()
with stampede.Connection(timeout=None) as connection:
    connection._groups.cycle = connection._groups
del connection
sys.setprofile(lambda frame, event, _: event == "call" and print(frame))
print(gc.collect() > 0)
sys.setprofile(None)"""
        self.assertEqual(self.run_program(program), "True\n")

    def close_everywhere(self, create, call, step=1, allowed=stampede.ClosedError):
        """Closes objects at each place of a call, and returns how many calls have succeeded."""
        results = []
        for attempt in interruptions(lambda: each.close(LONG), step):
            with create() as each, suppress(allowed):
                attempt(lambda: results.append(call(each)))
        return len(results)

    def test_a_handler_can_close_a_connection_anywhere(self):
        def create():
            connection = stampede.Connection(self.path, timeout=LONG)
            connection.send("other", b"unconfirmed")
            return connection

        succeeded = self.close_everywhere(create, lambda c: c.send("g", b"sent"))
        self.witness.send("g", b"end")
        self.assertEqual(list(iter(lambda: self.witness.receive(LONG).data, b"end")), [b"sent"] * succeeded)
        pair = [("g", b"first"), ("g", b"second")]
        succeeded = self.close_everywhere(create, lambda c: c.send_many(pair), STEP)
        self.witness.send("g", b"end")
        received = list(iter(lambda: self.witness.receive(LONG).data, b"end"))
        self.assertEqual(received, [b"first", b"second"] * succeeded)
        for call in stampede.Connection.flush, stampede.Connection.receive:
            self.close_everywhere(create, call, STEP)
        self.close_everywhere(create, stampede.Connection.close, STEP, allowed=())

    def test_a_handler_can_close_a_client_anywhere(self):
        def create(kind):
            return lambda: kind(self.service, timeout=LONG)

        succeeded = self.close_everywhere(create(stampede.Client), lambda c: c.submit(b""), STEP)
        self.assertEqual(self.applied(), succeeded)
        self.close_everywhere(create(stampede.Client), lambda c: c.call(b""), STEP)
        self.close_everywhere(create(stampede.Client), lambda c: (c.submit(b""), c.close()), STEP)
        self.close_everywhere(create(stampede.Reader), lambda r: r.query(b""), STEP)
        self.close_everywhere(create(stampede.Follower), stampede.Follower.receive, STEP)

    def test_a_handler_that_closes_does_not_wait_for_the_expired_call_that_it_has_interrupted(self):
        def call(client):
            with self.assertRaises(stampede.NotSentError):
                client.call(b"", 0)

        self.close_everywhere(lambda: stampede.Client(self.service, timeout=LONG), call, STEP)

    def test_a_connection_survives_two_signals_that_come_together(self):
        connection = self.open("Connection", self.path)
        connection.join("own")

        for call in lambda: connection.send("own", b""), connection.flush, connection.receive:
            for attempt in interruptions(step=3, twice=True):
                if call == connection.receive:
                    connection.send("own", b"")
                attempt(call)
                connection.send("own", b"end")
                while getattr(connection.receive(LONG), "data", None) != b"end":
                    pass

    def test_other_calls_of_a_handler_work_or_fail_but_never_hang(self):
        connection, client = self.open("Connection", self.path), self.open("Client", self.service)
        succeeded = []

        def handler():
            for call, *args in (connection.send, "g", b"inner"), (connection.flush,), (client.submit, b""):
                with suppress(RuntimeError):
                    call(*args)
                    succeeded.append(call)

        for call, *args in (connection.send, "other", bytes(600000)), (connection.flush,), (client.submit, b""):
            for attempt in interruptions(handler, STEP):
                attempt(call, *args)
                succeeded.append(client.submit if call == client.submit else None)
        client.close(LONG)
        self.assertEqual(self.applied(), succeeded.count(client.submit))
        connection.send("g", b"end")
        received = list(iter(lambda: self.witness.receive(LONG).data, b"end"))
        self.assertEqual(received, [b"inner"] * succeeded.count(connection.send))


class Exit(WithPeers):
    def test_a_log_handler_sends_its_last_lines(self):
        program = """
import logging.handlers
class Shipper(logging.Handler):
    def emit(self, record):
        connection.send("g", record.msg.encode())
        client.submit(record.msg.encode())
logging.root.addHandler(logging.handlers.MemoryHandler(100, target=Shipper()))
for i in range(130):
    logging.warning(str(i))"""
        self.run_program(OPEN + program)
        self.assertEqual([int(self.witness.receive(LONG).data) for _ in range(130)], list(range(130)))
        self.assertEqual(self.applied(), 130)

    def test_an_exit_handler_that_was_registered_first_can_make_calls(self):
        first = "import atexit; atexit.register(lambda: print(len([call() for call in calls])))"
        self.assertEqual(self.python(OPEN, before=first, **self.variables), "6\n")

    def test_a_connection_has_no_thread_and_connections_add_one_exit_handler(self):
        program = """
import atexit, threading, stampede
before = atexit._ncallbacks()
connections = [stampede.Connection(timeout=None) for _ in range(20)]
print(atexit._ncallbacks() - before, threading.active_count())"""
        self.assertEqual(self.run_program(program), "1 1\n")

    def test_a_loss_is_told_at_exit(self):
        program = f"""
import os, signal, sys, stampede
sys.stderr = sys.stdout
connection = stampede.Connection(timeout=None)
connection.send("g", b"unconfirmed")
os.kill({self.daemon.pid}, signal.SIGKILL)
try:
    list(connection)
except stampede.UnavailableError:
    pass"""
        self.assertIn("the last 1 messages may be lost", self.run_program(program))

    def test_a_dropped_connection_logs_a_known_loss(self):
        connection = stampede.Connection(self.path, timeout=LONG)
        connection.send("g", b"unconfirmed")
        self.daemon.kill()
        self.daemon.wait()
        with self.assertLogs("stampede") as logs, self.assertWarns(ResourceWarning):
            del connection
        self.assertIn("may be lost", logs.output[0])
