"""The rules for connecting, in simulated time. Connections and lookups are scripted."""

import math
import socket
import ssl
import struct
import unittest
from concurrent.futures import Future
from itertools import cycle
from unittest.mock import patch

import stampede
from stampede import Service, _link, _search


def error(code):
    return struct.pack("<IBB", 7, 9, code) + b"cause"


HELLO = struct.pack("<IB4sHB45x", 53, 1, b"STPR", 1, 1)
WELCOME = struct.pack("<IB44x", 45, 4)
# What a replica does: the seconds that it takes, and then its bytes, or why the connection ends.
GOOD, SLOW, FROZEN, DOWN = (0, WELCOME), (3, WELCOME), (math.inf, b""), (0, "connection refused")
BUSY, INVALID, DENIED, ALERT = (0, error(1)), (0, error(2)), (0, error(3)), (0, "cause: SSLV3_ALERT_BAD_CERTIFICATE")
HELD = (0, None)  # It welcomes only a client that has found no better replica.


class World:
    """Runs a search for up to 30 s. names has the seconds that each lookup takes, and its IP addresses."""

    def __init__(self, addresses, replica, names=None, origin=None, start=0.0, **options):
        self.now, self.events, self.dials, self.most_attempts, self.outcome = start, [], [], 0, None
        service = Service([f"{address}:1" for address in addresses], **options)
        search = _search.Search(service, origin or _search.Origin(), HELLO, start)

        def open_link(link, name, _port, _tls, hello):
            self.dials.append((self.now, name))
            link.connected = True
            delay, answer = replica(link.place.host, self.now)
            if answer is None:
                answer = WELCOME if hello == HELLO[:-4] + struct.pack("<I", 1) else error(1)
            field, value = ("ended", answer) if isinstance(answer, str) else ("incoming", bytearray(answer))
            self.events.append((self.now + delay, lambda: setattr(link, field, value)))

        def look_up(name, _):
            future = Future()
            self.events.append((self.now + names[name][0], lambda: future.set_result(names[name][1])))
            return future

        with patch.object(_link.Link, "open", open_link), patch.object(_search, "_look_up", look_up):
            try:
                with patch.object(socket, "AF_INET6", socket.AF_INET):  # the machine may lack IPv6
                    self.run(search, start + 30)
            except stampede.Error as raised:
                self.outcome = type(raised)
        search.close()
        self.trouble = str(search.failures)

    def run(self, search, end):
        while self.now < end:
            if link := search.step(self.now):
                link.close()
                self.outcome = link.place.host
                return
            self.most_attempts = max(self.most_attempts, len(search.links()))
            self.events.sort(key=lambda event: event[0])
            self.now = min([search.deadline] + [at for at, _ in self.events])
            while self.events and self.events[0][0] <= self.now:
                self.events.pop(0)[1]()


def hosts(count):
    return [f"127.0.0.{1 + i}" for i in range(count)]


def fixed(*replicas, **keywords):
    addresses = hosts(len(replicas))
    return World(addresses, lambda host, _: replicas[addresses.index(host)], **keywords)


def worked():
    return _search.Origin(_link.Place(0, "127.0.0.1"), failed=True)


class Searching(unittest.TestCase):
    def check(self, world, outcome, seconds, delta=0.06):
        self.assertEqual(world.outcome, outcome)
        self.assertAlmostEqual(world.now, seconds, delta=delta)

    def test_the_first_round_has_no_pause(self):
        self.check(fixed(GOOD, DOWN, DOWN, origin=worked()), "127.0.0.1", 0, 0)
        replicas = iter((BUSY, BUSY, GOOD))  # the failed replica is skipped
        self.check(World(hosts(3), lambda *_: next(replicas), origin=worked()), "127.0.0.2", 0, 0)

    def test_a_slow_attempt_continues_beside_a_few_others(self):
        world = fixed(FROZEN, SLOW, FROZEN)
        self.check(world, "127.0.0.2", 3.3)
        self.assertEqual(world.most_attempts, 6)
        self.check(fixed(*[FROZEN] * 8, GOOD), "127.0.0.9", 2.4)

    def test_a_client_stays_at_a_held_replica_only_after_it_has_searched_for_a_second(self):
        self.check(fixed(HELD, HELD, GOOD), "127.0.0.3", 0)
        self.check(fixed(HELD, FROZEN, GOOD, silence=9), "127.0.0.3", 9)
        self.check(fixed(HELD), "127.0.0.1", 1)
        self.check(fixed(DOWN, HELD), "127.0.0.2", 1)
        self.check(World(["name"], lambda *_: HELD, {"name": (0, hosts(1))}), "127.0.0.1", 1)

    def test_a_client_behind_a_load_balancer_passes_a_held_replica(self):
        replicas = iter([HELD] * 10 + [GOOD])
        self.assertEqual(len(World(hosts(1), lambda *_: next(replicas)).dials), 11)

    def test_a_follower_keeps_its_checksum(self):
        hello = HELLO[:11] + b"\3" + HELLO[12:]
        self.assertEqual(_link.as_last_resort(hello), hello)

    def test_a_slow_lookup_falls_back_to_the_last_addresses(self):
        origin = _search.Origin()
        World(["name"], lambda *_: GOOD, {"name": (0, hosts(2))}, origin)
        origin.failed = True
        self.check(World(["name"], lambda *_: GOOD, {"name": (5, hosts(2))}, origin), "127.0.0.2", 0.3)

    def test_waiting_handshakes_are_seldom_repeated(self):
        world = fixed(FROZEN, FROZEN, FROZEN, tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
        self.assertLessEqual(sum(at < 5 for at, _ in world.dials), 7)
        self.assertGreater(len(world.dials), 40)

    def test_pauses_grow_and_differ(self):
        times = [[at for at, _ in fixed(BUSY).dials if at > 10] for _ in range(2)]
        self.assertTrue(24 <= len(times[0]) <= 50)
        self.assertNotEqual(*times)

    def test_a_frozen_replica_costs_one_timeout_after_a_long_outage(self):
        world = World(hosts(3), lambda host, now: FROZEN if host != "127.0.0.3" else GOOD if now > 20 else BUSY)
        self.check(world, "127.0.0.3", 20.7, 0.71)

    def test_each_address_of_a_name_is_tried(self):
        replicas, names = dict(zip(hosts(3), (FROZEN, BUSY, GOOD))), {"all": (0, hosts(3))}
        world = World(["all"], lambda host, _: replicas[host], names)
        self.check(world, "127.0.0.3", 0.3)
        self.assertEqual({name for _, name in world.dials}, {"all"})  # the name that certificates must have
        self.check(World(["all"], lambda host, _: replicas[host], names, worked()), "127.0.0.3", 0)

    def test_the_other_ip_version_is_tried_soon(self):
        names = {"dual": (0, ["::1", "::2", "127.0.0.1"])}
        self.check(World(["dual"], lambda host, _: FROZEN if ":" in host else GOOD, names, silence=9), "127.0.0.1", 0.3)

    def test_slow_lookups(self):
        names = {"slow": (5, hosts(1)), "hangs": (math.inf, [])}
        self.check(World(["hangs", "slow"], lambda *_: GOOD, names), "127.0.0.1", 5.3)
        self.assertIn("hangs:1: the lookup", World(["hangs"], None, names).trouble)

    def test_a_balancer_leads_past_bad_replicas(self):
        replicas = cycle((ALERT, FROZEN, DENIED, GOOD))
        self.check(World(hosts(1), lambda *_: next(replicas), origin=worked()), "127.0.0.1", 0.34)

    def test_a_new_client_gives_up_at_once(self):
        self.check(fixed(ALERT, DOWN, DOWN), stampede.DeniedError, 0)
        self.check(fixed((1, error(3))), stampede.DeniedError, 1.2, 0.2)

    def test_only_a_lasting_refusal_by_enough_replicas_ends_a_client(self):
        self.check(fixed(DENIED, DOWN, DENIED, origin=worked()), stampede.DeniedError, 0.5)
        self.check(fixed(ALERT, DOWN, origin=worked()), stampede.DeniedError, 10.4, 0.4)
        self.check(fixed(INVALID, origin=worked()), stampede.Error, 10.4, 0.4)
        for replicas in (DENIED, DOWN, DOWN), (INVALID, DOWN), (DENIED, BUSY, DENIED):
            self.assertIsNone(fixed(*replicas, origin=worked()).outcome, replicas)

    def test_one_refusal_leaves_some_time_to_a_slow_replica(self):
        self.check(fixed((1, WELCOME), DENIED), "127.0.0.1", 1)
        self.check(fixed(FROZEN, DENIED), stampede.DeniedError, 2.3, 0.31)
        self.check(fixed(FROZEN, DENIED, DENIED), stampede.DeniedError, 0.3)

    def test_patience_begins_anew_only_after_a_welcome_or_a_pause(self):
        origin = worked()
        self.check(fixed(DENIED, origin=origin), stampede.DeniedError, 10.4, 0.41)
        self.check(fixed(DENIED, origin=origin, start=11), stampede.DeniedError, 11)
        self.check(fixed(GOOD, origin=origin, start=12), "127.0.0.1", 12)
        for start in 13, 60:
            self.check(fixed(DENIED, origin=origin, start=start), stampede.DeniedError, start + 10.4, 0.41)
