"""Replicated services through their port. The service is that of service_test.go."""

import asyncio
import json
import random
import socket
import ssl
import struct
import subprocess
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import stampede
from stampede import DeadlineError, Position, Service, _link, _queries, _services
from support import LONG, Blocked, Case, interruptions, receive_under_signals, wait_until


class Proxy:
    """Forwards connections to a replica. It can drop the results, and cut a connection after some bytes."""

    def __init__(self, test, address):
        host, port = address.split(":")
        self.replica, self.server = (host, int(port)), socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.server.getsockname()[1]}"
        self.mute, self.cut_after = False, 1 << 40
        self.sockets = []
        test.addCleanup(self.close)
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with suppress(OSError):
            while True:
                self.sockets.append(client := self.server.accept()[0])
                self.sockets.append(replica := socket.create_connection(self.replica))
                threading.Thread(target=self.copy_commands, args=(client, replica), daemon=True).start()
                threading.Thread(target=self.copy_frames, args=(replica, client), daemon=True).start()

    def copy_commands(self, client, replica):
        with suppress(OSError):
            while data := client.recv(1 << 16):
                replica.sendall(data)
        with suppress(OSError):
            replica.shutdown(socket.SHUT_RDWR)

    def copy_frames(self, replica, client):
        room, muted = self.cut_after, False
        with suppress(OSError), replica.makefile("rb") as frames:
            while room > 0 and (frame := frames.read(4)):
                frame += frames.read(int.from_bytes(frame, "little"))
                muted = muted or (self.mute and frame[4:5] in (b"\x06", b"\x08"))  # from a result or an answer on
                if not muted:
                    client.sendall(frame[:room])
                    room -= len(frame)
        with suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)

    def cut(self):
        for s in list(self.sockets):
            with suppress(OSError):
                s.shutdown(socket.SHUT_RDWR)

    def close(self):
        with suppress(OSError):
            self.server.shutdown(socket.SHUT_RDWR)
        self.cut()
        for s in (self.server, *self.sockets):
            s.close()


def texts(count, size=0):
    return [b"c%d" % i + bytes(size) for i in range(count)]


def results(commands, first=1):
    return [b"%d %s" % pair for pair in enumerate(commands, first)]


class WithService(Case):
    def setUp(self):
        self.process = self.start("service", stdout=subprocess.PIPE)
        self.ports = json.loads(self.process.stdout.readline())
        self.addresses = self.ports["Plain"]
        self.service = Service(self.addresses, name="numberer", silence=LONG)
        for address in self.addresses:  # each replica is ready
            stampede.Follower(Service(address, silence=LONG), timeout=LONG).close()

    def end_replica(self, index):
        print(index, file=self.process.stdin, flush=True)


class Blocking(WithService):
    def test_commands_and_events_survive_a_replica(self):
        client, follower = self.open("Client", self.service), self.open("Follower", self.service)
        commands, pending = texts(600), []
        for command in commands:
            pending.append(client.submit(command))
            if len(pending) == 300:
                self.end_replica(0)
        self.assertEqual([p.result() for p in pending], results(commands))
        while client._commands._origin.place.address == 0:
            commands.append(b"more")
            self.assertEqual(client.call(b"more"), b"%d more" % len(commands))
        self.assertEqual([follower.receive().data for _ in commands], commands)

    def test_applied_commands_are_not_applied_again(self):
        proxy, witness = Proxy(self, self.addresses[0]), self.open("Follower", self.service)
        client, commands = self.open("Client", Service(proxy.address, silence=LONG)), texts(50)
        proxy.mute = True
        pending = [client.submit(command) for command in commands]
        self.assertEqual([witness.receive().data for _ in commands], commands)
        self.assertRaisesRegex(DeadlineError, "command 1 is unanswered", pending[0].result, 0)
        proxy.mute = False
        proxy.cut()
        self.assertEqual([p.result() for p in reversed(pending)], results(commands)[::-1])
        self.assertEqual(client.call(b"next"), b"51 next")

    def test_connections_that_break_within_frames(self):
        proxies = [Proxy(self, address) for address in self.addresses]
        for i, proxy in enumerate(proxies):
            proxy.cut_after = 3001 + i
        service, commands = Service([p.address for p in proxies], silence=LONG), texts(60, 300)
        client, follower = self.open("Client", service), self.open("Follower", service, topics=[1])
        self.assertEqual([p.result() for p in [client.submit(c) for c in commands]], results(commands))
        events = [follower.receive() for _ in commands[::2]]
        self.assertEqual(
            [(e.data, e.topic, e.position.event) for e in events], [(commands[i], 1, i + 1) for i in range(0, 60, 2)]
        )
        wait_until(lambda: follower.position.event == 60)  # a heartbeat passes the last event, of the other topic

    def test_a_silent_replica_is_left(self):
        with socket.create_server(("127.0.0.1", 0)) as server:
            silent = f"127.0.0.1:{server.getsockname()[1]}"
            self.assertRaisesRegex(DeadlineError, "no replica", self.open, "Client", silent, timeout=0.01)
            self.assertEqual(self.open("Client", f"{silent},{self.addresses[1]}").call(b"a"), b"1 a")

    def test_memory_is_bounded(self):
        proxy = Proxy(self, self.addresses[0])
        client, pending = self.open("Client", Service(proxy.address, silence=LONG)), []
        slow, commands = self.open("Follower", self.service), texts(90, 100000)
        proxy.mute = True
        with self.assertRaisesRegex(DeadlineError, "not submitted"):
            for command in commands:
                pending.append(client.submit(command, 0))
        proxy.mute = False
        proxy.cut()
        self.assertTrue([p.result() for p in pending] == results(commands[: len(pending)]))
        wait_until(lambda: slow._following._bytes >= 1 << 20)
        for command in commands[: len(pending)]:
            self.assertLess(slow._following._bytes, 3 << 20)
            self.assertTrue(slow.receive().data == command)
        for _ in range(10):  # more than the service keeps of results and events, in all
            client.call(bytes(900000))
        self.assertRaises(stampede.ForgottenError, self.open, "Follower", Service(self.addresses[0], silence=LONG))

    def test_tls(self):
        trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        trusting.load_verify_locations(cadata=self.ports["Certificate"])
        secure = Service(self.ports["TLS"], tls=trusting, silence=LONG)
        client, commands = self.open("Client", secure), texts(3, 500000)
        self.assertTrue([p.result() for p in [client.submit(c) for c in commands]] == results(commands))
        self.assertTrue(self.open("Follower", secure).receive().data == commands[0])
        for addresses, tls, cause in (
            (self.ports["TLS"], ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "certificate verify failed"),
            (self.ports["TLS"], None, "TLS"),
            (self.addresses, trusting, "TLS"),
        ):
            with self.assertRaisesRegex(stampede.Error, cause) as raised:
                self.open("Client", Service(addresses, tls=tls, silence=LONG))
            self.assertNotIsInstance(raised.exception, DeadlineError)

    def test_refusals(self):
        client = self.open("Client", self.service)
        self.assertRaisesRegex(ValueError, "allows", client.call, bytes(2 << 20))
        self.assertRaisesRegex(ValueError, "host:port", Service, "node1")
        self.assertRaisesRegex(ValueError, "unsigned", self.open, "Follower", self.service, topics=[-1])
        self.assertRaisesRegex(stampede.Error, "numberer", self.open, "Client", Service(self.addresses, name="other"))
        self.assertRaises(stampede.ConflictError, self.open, "Follower", self.service, Position("0123456789abcdef"))
        allowed, forbidden = client.submit(b"a"), client.submit(b"forbidden")
        self.assertRaises(stampede.DeniedError, forbidden.result)
        self.assertEqual(allowed.result(), b"1 a")
        self.assertRaises(stampede.DeniedError, client.submit, b"b")

    def test_close_reports_commands_of_whose_failure_no_caller_knows(self):
        client = self.open("Client", self.service)
        client.submit(b"forbidden")
        self.assertRaises(stampede.DeniedError, client.call, b"a")
        self.assertRaises(stampede.DeniedError, client.close, LONG)

    def test_a_late_follower_queries_and_follows(self):
        client, reader = self.open("Client", self.service), self.open("Reader", self.service)
        client.call(b"a")
        self.assertRaisesRegex(stampede.DeniedError, "refuses", reader.query, b"forbidden")
        self.assertRaisesRegex(ValueError, "65536", reader.query, bytes(65537))
        with suppress(DeadlineError):
            reader.query(b"long", 0)
        answer = reader.query(b"state")
        self.assertEqual((answer.data, answer.position.event), (b"1 state", 1))
        client.call(b"b")
        self.assertEqual(self.open("Follower", self.service, answer.position).receive().data, b"b")
        reader.close()
        self.assertRaises(stampede.ClosedError, reader.query, b"")

    def test_queries_survive_broken_connections(self):
        proxy = Proxy(self, self.addresses[0])
        proxy.cut_after = 1 << 20
        reader = self.open("Reader", Service([proxy.address, self.addresses[1]], silence=LONG))
        proxy.cut()  # as a replica does with an idle connection
        wait_until(lambda: not reader._querying.streams)
        self.assertEqual((reader.query(b"").data, reader._querying._origin.place.address), (b"0 ", 0))
        self.assertTrue(reader.query(b"long").data == b"0 long" * (1 << 20))

    def test_a_query_that_stalls_each_replica_is_given_up(self):
        proxy = Proxy(self, self.addresses[0])
        service = Service(proxy.address)
        reader = self.open("Reader", service)
        proxy.mute = True
        self.assertRaisesRegex(stampede.Error, "stalled 3 times", reader.query, b"")
        proxy.mute, service.silence = False, LONG
        self.assertEqual(reader.query(b"").data, b"0 ")

    def test_close_and_retire(self):
        client, other = self.open("Client", self.service), self.open("Client", self.service)
        pending = client.submit(b"a")
        client.close(LONG)
        self.assertEqual(pending.result(0), b"1 a")
        self.assertRaises(stampede.ClosedError, client.call, b"b")
        for session, last in ((client.session, 1), (client.session, 1), (other.session, 0)):
            self.assertEqual(self.api.retire(self.service, json.loads(json.dumps(session)), timeout=LONG), last)
        self.assertRaises(stampede.ForgottenError, other.call, b"c")
        follower = self.open("Follower", self.service)
        follower.close()
        self.assertEqual(list(follower), [])


class Asyncio(WithService):
    """The protocol is the same, so these are only the tests in which the driver matters."""

    api = Blocked(stampede.aio)
    test_connections_that_break_within_frames = Blocking.test_connections_that_break_within_frames
    test_a_late_follower_queries_and_follows = Blocking.test_a_late_follower_queries_and_follows
    test_queries_survive_broken_connections = Blocking.test_queries_survive_broken_connections
    test_tls = Blocking.test_tls
    test_close_and_retire = Blocking.test_close_and_retire


class Programs(WithService):
    def test_interrupted_calls_leave_no_trace_or_take_effect_whole(self):
        client, follower = self.open("Client", self.service), self.open("Follower", self.service)
        reader = self.open("Reader", self.service)
        for attempt in interruptions():
            attempt(client.submit, b"x" * 100)
        for attempt in interruptions():
            attempt(reader.query, b"interrupted")
            self.assertTrue(reader.query(b"next").data.endswith(b" next"))
        count = int(client.call(b"").split()[0])
        self.assertEqual(client._commands._answered_bytes, 100 * (count - 1))
        for attempt in interruptions():
            if follower.position.event == count:
                count = int(client.call(b"").split()[0])
            wait_until(lambda: follower._following._events)
            before = follower.position.event
            attempt(follower.receive)
            self.assertIn(follower.position.event, (before, before + 1))
            if follower.position.event == before:
                self.assertEqual(follower.receive().position.event, before + 1)

    @unittest.skipIf(sys.version_info < (3, 11), "signal handlers run between any two calls")
    def test_signals_lose_no_event(self):
        client, follower = self.open("Client", self.service), self.open("Follower", self.service)
        commands = texts(3000)
        for command in commands:
            client.submit(command)
        self.assertEqual([e.data for e in receive_under_signals(follower, len(commands))], commands)

    def test_tasks_share_a_client(self):
        async def main():
            async with stampede.aio.Client(self.service, timeout=LONG) as client:
                commands = texts(1000)
                tasks = [asyncio.ensure_future(client.call(command)) for command in commands]
                await asyncio.sleep(0)  # each task has submitted its command
                for task in tasks[::2]:
                    task.cancel()
                self.assertEqual(await asyncio.gather(*tasks[1::2]), results(commands)[1::2])

        asyncio.run(main())

    def test_tasks_share_a_reader(self):
        async def main():
            async with stampede.aio.Reader(self.service, timeout=LONG) as reader:
                (link,) = reader._querying.streams
                queries = [b"forbidden", *texts(100), b"hang", b"long", *texts(400, 300)]
                tasks = [asyncio.ensure_future(reader.query(query)) for query in queries]
                while not reader._querying._lanes[0].size:
                    await asyncio.sleep(0)
                self.assertLess(len(reader._querying._waiting), 400)  # the others were sent together
                tasks[1].cancel()
                with self.assertRaises(stampede.DeniedError):
                    await tasks[0]
                for query, task in zip(queries[2:], tasks[2:]):
                    if query != b"hang":
                        self.assertTrue((await task).data == (b"0 " + query) * (1 << 20 if query == b"long" else 1))
                self.assertIn(link, reader._querying.streams)
                self.assertTrue(tasks[101].cancel())

        asyncio.run(main())

    def test_a_dropped_client_finishes_its_commands_and_is_released(self):
        follower = self.open("Follower", self.service)
        client = stampede.Client(self.service, timeout=LONG)
        thread, (link,) = client._driver._thread, client._commands.streams
        client.submit(b"blocking")
        with self.assertWarnsRegex(ResourceWarning, "unclosed stampede.Client"):
            del client
        thread.join()
        self.assertEqual(link.socket.fileno(), -1)

        async def main():
            client = await stampede.aio.Client(self.service, timeout=LONG)
            commands = client._commands
            await client.submit(b"asyncio")
            with self.assertWarnsRegex(ResourceWarning, "unclosed stampede.aio.Client"):
                del client
            while not commands.error:
                await asyncio.sleep(0.005)
            self.assertEqual(commands.streams, [])

        asyncio.run(main())
        self.assertEqual([follower.receive().data for _ in range(2)], [b"blocking", b"asyncio"])

    def test_a_forked_worker_closes_its_client_after_its_threads(self):
        self.python(f"""
import multiprocessing, threading, stampede
def submit():
    threading.main_thread().join()
    for _ in range(50):
        client.submit(b"x")
def work():
    global client
    client = stampede.Client(stampede.Service({self.addresses}, silence={LONG}), timeout=None)
    threading.Thread(target=submit).start()
multiprocessing.get_context("fork").Process(target=work).start()
""")
        self.assertEqual(self.open("Reader", self.service).query(b"").data, b"50 ")


class Refusals(Case):
    def test_what_servers_say_while_connecting(self):
        error = b"\x09\x03no\x1b[2J\nway"
        for tls, reply, raised, text in (
            (None, struct.pack("<I", len(error)) + error, stampede.DeniedError, "no\ufffd.2J\ufffdway"),
            (ssl.create_default_context(), b"\x15\x03\x03\x00\x02\x02\x2d", stampede.DeniedError, "EXPIRED"),
        ):
            internal_error = [b"\x15\x03\x03\x00\x02\x02\x50"] if tls else []
            with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as pool:
                service = Service(f"127.0.0.1:{server.getsockname()[1]}", tls=tls, silence=LONG)
                opened = pool.submit(stampede.Client, service, timeout=LONG)
                for data in (*internal_error, reply):
                    with server.accept()[0] as peer:
                        peer.sendall(data)
                        while peer.recv(1 << 16):
                            pass
                self.assertRaisesRegex(raised, text, opened.result)


class Fuzz(Case):
    def test_damaged_frames_raise_only_errors_of_the_package(self):
        chance, outcomes = random.Random(1), set()
        for _ in range(500):
            service = Service("localhost:1")
            port = chance.choice((_services.Commands(service), _services.Following(service, None, ())))
            port = chance.choice((port, port, _queries.Querying(service)))
            queries = [port.query(b"", None) for _ in range(2) if isinstance(port, _queries.Querying)]
            for query in queries:
                next(query)
            ours, theirs = socket.socketpair()
            with ours, theirs:
                link = _link.Link(ours, _link.Place(0, "localhost"), 0)
                port.streams.append(link)

                def search(now, link=link):
                    if link.welcome is not None:
                        return None
                    next(link.frames(now), None)
                    return None if link.welcome is None else link

                port.search = search
                for kind in (4, chance.randrange(16), chance.randrange(16)):
                    body = bytes(chance.choice((0, 0, 1, 5, 255)) for _ in range(chance.randrange(80)))
                    length = chance.choice((len(body) + 1,) * 9 + (0, 1 << 31))
                    with suppress(OSError):
                        theirs.send(struct.pack("<IB", length, kind) + body)
                    port.advance()
                    port.advance()
            outcomes.add(isinstance(port.error, stampede.Error))
            self.assertNotIn("the connection has failed", str(port.error))  # the text for an unexpected exception
        self.assertEqual(outcomes, {False, True})
