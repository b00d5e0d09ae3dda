"""Finding a replica that accepts a connection, by the rules in docs/port.md. The Go client has the same design."""

from __future__ import annotations

import ipaddress
import math
import random
import re
import socket
import ssl
from collections.abc import Iterable
from concurrent.futures import Future
from dataclasses import dataclass, field
from itertools import zip_longest

from ._link import (
    CONFLICT,
    DENIED,
    FAILED,
    HELLO_TIMEOUT,
    UNAVAILABLE,
    Failure,
    Link,
    Place,
    as_last_resort,
    error_of,
    silent_for,
)
from ._threads import start_thread

# All times are in seconds.
_MIN_PAUSE = 0.02  # least time between two turns of the first address
_PAUSE_DOUBLING = 0.5  # the pause between rounds doubles in this time
_MAX_PAUSE = 0.8
_REGROUP_TIME = 0.1  # how long replicas are usually unavailable when they exclude a failed one, with a margin
_FALLBACK_DELAY = 0.3  # longest wait before a name's other IP version is tried
_MAX_ATTEMPTS = 6  # connections that are being opened at a time
_CROWDED_ATTEMPTS = 3  # while so many wait for TLS replicas, one of them is repeated only after _CROWDED_PAUSE
_CROWDED_PAUSE = 1.0
ATTEMPT_TIMEOUT = 15.0  # how long a silent attempt continues beside later ones
_REFUSAL_PATIENCE = 10.0  # how long a client that has worked retries refusals, in case an address is a load balancer
_HELLO_PATIENCE = 0.5  # the same if it has several addresses, and the refusals are error frames
_SLOW_PATIENCE = 2.0  # the age up to which a search that is refused at some places waits for slow ones
_LAST_RESORT_DELAY = 1.0  # how long a client searches on before it settles for a replica that cannot send
_jitter = random.SystemRandom()  # neither shared by forked processes, nor part of a program's seeded sequence


def _split(address: str) -> tuple[str, int]:
    match = re.fullmatch(r"(?:\[(.+)\]|([^:/]*)):(\d{1,5})", address.strip())
    if not match or not 0 < int(match[3]) < 65536:
        raise ValueError(f"{address!r} is not an address: write host:port, or [host]:port for IPv6")
    return match[1] or match[2] or "localhost", int(match[3])


class Service:
    """How to reach a replicated service. Where the defaults suffice, a string of addresses can stand for it.

    addresses are the replicas' ports as host:port, in a list or separated by commas. name is the name
    that the service must have, if any. The next address is tried when a replica sends nothing for silence seconds.
    """

    def __init__(
        self, addresses: str | Iterable[str], *, name: str = "", tls: ssl.SSLContext | None = None, silence: float = 0.3
    ) -> None:
        self.addresses = [_split(a) for a in (addresses.split(",") if isinstance(addresses, str) else addresses)]
        self.name, self.tls, self.silence = name, tls, silence
        if not self.addresses or len(name.encode()) > 255 or not 0 < silence <= 86400:
            raise ValueError("give at least one address, a name of up to 255 bytes, and a positive silence")
        if tls is not None and not isinstance(tls, ssl.SSLContext):
            raise TypeError("tls is an ssl.SSLContext, for example from ssl.create_default_context")


def _is_ipv6(host: str) -> bool:
    return ":" in host


def _is_name(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return True
    return False


def _look_up(name: str, port: int) -> Future[list[str]]:
    """Finds the IP addresses of a name on another thread, because that blocks."""
    future: Future[list[str]] = Future()

    def run() -> None:
        try:
            found = socket.getaddrinfo(name, port, 0, socket.SOCK_STREAM)
            numeric = socket.NI_NUMERICHOST | socket.NI_NUMERICSERV  # this form keeps the zone of an IPv6 address
            future.set_result(list(dict.fromkeys(socket.getnameinfo(entry[4], numeric)[0] for entry in found)))
        except Exception as error:
            future.set_exception(error)

    start_thread(run, "stampede lookup", daemon=True)
    return future


@dataclass
class Origin:
    """What one search of a client leaves to the next."""

    place: Place | None = None  # the last place that has welcomed the client
    failed: bool = False  # whether that place comes last instead of first
    not_before: float = -math.inf  # earliest time for the next turn of the first address
    refused_since: float = math.inf  # time since which every round was refused
    refused_at: float = -math.inf  # time at which a round was last refused
    known: dict[int, list[str]] = field(default_factory=dict)  # the last IP addresses of each address with a name

    def arrange(self, hosts: list[str]) -> list[str]:
        """Orders the IP addresses of a name. They begin at the place or after it, and the IP versions alternate."""
        last = []
        if self.place and self.place.host in hosts:
            start = hosts.index(self.place.host)
            hosts = hosts[start:] + hosts[:start]
            last = hosts[:1] if self.failed else []
        same = [h for h in hosts if _is_ipv6(h) == _is_ipv6(hosts[0]) and h not in last]
        other = [h for h in hosts if _is_ipv6(h) != _is_ipv6(hosts[0])]
        return [h for pair in zip_longest(same, other) for h in pair if h] + last


def describe(service: Service, place: Place, failure: Failure) -> str:
    name, port = service.addresses[place.address]
    return f"{name}:{port}{'' if place.host == name else ' at ' + place.host}: {failure.text}"


class Failures:
    """Holds why a search has found no replica so far, and decides when to give up."""

    def __init__(self, service: Service, origin: Origin) -> None:
        self._service = service
        self._origin = origin
        self._last: dict[Place, tuple[Failure, float]] = {}
        self._unavailable_at: dict[Place, float] = {}  # time at which a place has first answered UNAVAILABLE

    def __str__(self) -> str:
        return "; ".join(describe(self._service, place, failure) for place, (failure, _) in self._last.items())

    def note(self, place: Place, failure: Failure, now: float) -> None:
        self._last[place] = failure, now
        if failure.code == UNAVAILABLE:
            self._unavailable_at.setdefault(place, now)

    def is_last_resort(self, place: Place, now: float) -> bool:
        """Reports whether the client has searched in vain for a better replica than the one at a place."""
        return now >= self._unavailable_at.get(place, math.inf) + _LAST_RESORT_DELAY

    def note_silence(self, place: Place, failure: Failure, now: float) -> None:
        """Keeps a recent answer, because the refusals of a slow replica all arrive when its next attempt has begun."""
        last, at = self._last.get(place, (failure, now))
        if last.code == FAILED or now > at + HELLO_TIMEOUT:
            self.note(place, failure, now)

    def keep_only(self, address: int, hosts: list[str]) -> None:
        """Forgets the IP addresses that a name no longer has."""
        self._last = {p: last for p, last in self._last.items() if p.address != address or p.host in hosts}
        self._unavailable_at = {p: at for p, at in self._unavailable_at.items() if p in self._last}

    def has_unavailable_beside(self, place: Place) -> bool:
        return any(p != place and failure.code == UNAVAILABLE for p, (failure, _) in self._last.items())

    def end_round(self, now: float, slow: set[Place]) -> None:
        """Raises the error that ends the client, if any. slow has the places whose attempts are worth waiting for."""
        answers = [failure for failure, _ in self._last.values() if failure.code != FAILED]
        codes = {failure.code for failure in answers}
        worst = max(codes, default=FAILED)
        at_once = self._origin.place is None or worst >= CONFLICT
        if not codes or UNAVAILABLE in codes or not (at_once or self._enough_refuse(worst)):
            self._origin.refused_since = math.inf
            return
        self._origin.refused_since = min(self._origin.refused_since, now)
        self._origin.refused_at = now
        if sum(p in slow and failure.code == FAILED for p, (failure, _) in self._last.items()) >= len(answers):
            return
        prompt = len(self._service.addresses) > 1 and all(failure.in_frame for failure in answers)
        if at_once or now >= self._origin.refused_since + (_HELLO_PATIENCE if prompt else _REFUSAL_PATIENCE):
            raise error_of(worst, str(self))

    def _enough_refuse(self, worst: int) -> bool:
        """Reports whether so many addresses refuse that the fault is not that of one replica, while others restart."""

        def enough(refusals: int, total: int) -> bool:
            # The cause of a denial is in the client, such as an expired certificate, so one of two is enough.
            return 2 * refusals > total or (worst == DENIED and 2 * refusals == total)

        # The IP versions of a name count apart, because one of them may be unreachable.
        groups: dict[tuple[int, bool], list[bool]] = {}
        for place, (failure, _) in self._last.items():
            groups.setdefault((place.address, _is_ipv6(place.host)), []).append(failure.code > UNAVAILABLE)
        refusing = {address for (address, _), refused in groups.items() if enough(sum(refused), len(refused))}
        return enough(len(refusing), len(self._service.addresses))


@dataclass(eq=False)
class _Attempt:
    place: Place
    work: Link | Future[list[str]]  # a connection up to its welcome, or a lookup
    began: float
    overdue: bool = False  # whether the peer has been silent for Service.silence


@dataclass
class _Turn:
    """The state of an address within a round."""

    hosts: list[str] = field(default_factory=list)  # IP addresses that are still to be tried
    fallback_at: float = math.inf  # time at which the next host is tried even if the last one is not overdue
    overdue: bool = False  # whether an attempt has become overdue, so that the next address may begin


class Search:
    """Decides where to connect next, when, and for how long.

    In each round, every address gets a turn, in which its name is looked up and its IP addresses are tried in order.
    The next of each begins when an attempt fails or is overdue. An overdue attempt continues, because repeating a slow
    lookup or handshake only adds to the load that has made it slow. The first welcome ends the search.
    """

    def __init__(self, service: Service, origin: Origin, hello: bytes, now: float) -> None:
        self._service = service
        self._origin = origin
        self._hello = hello
        self._began = now
        self._round_at = now  # time at which the present round has begun, or will begin
        self._attempts: list[_Attempt] = []  # oldest first
        self._turns = [_Turn() for _ in service.addresses]
        self._begun = 0  # number of turns that the present round has begun
        first = origin.place.address + origin.failed if origin.place else 0
        self._order = [(first + n) % len(self._turns) for n in range(len(self._turns))]
        if not origin.failed:
            origin.not_before = -math.inf
        # A Reader searches again after a refusal. If it does so soon, its patience does not begin anew.
        if now >= origin.refused_at + _REFUSAL_PATIENCE:
            origin.refused_since = math.inf
        self.failures = Failures(service, origin)
        self.deadline = now  # time at which step is due although no link is ready

    def links(self) -> list[Link]:
        """Returns the connections that are being opened. The caller does their I/O."""
        return [a.work for a in self._attempts if isinstance(a.work, Link)]

    def close(self) -> None:
        while self._attempts:
            self._remove(self._attempts[0])

    def step(self, now: float) -> Link | None:
        """Returns a connection once it is welcomed. Raises if the client must give up."""
        self.deadline = math.inf
        for attempt in list(self._attempts):
            if not isinstance(attempt.work, Link):
                self._check_lookup(attempt, attempt.work, now)
            elif self._check_link(attempt, attempt.work, now):
                self._attempts.remove(attempt)
                self.close()
                self._origin.place = attempt.place
                self._origin.failed = False
                self._origin.refused_since = math.inf
                return attempt.work
        # A replica that sends heartbeats is working on the hello.
        if not any(link.answering and now < link.heard + self._service.silence for link in self.links()):
            self._advance(now)
        return None

    def _wait_for(self, due: float, now: float) -> bool:
        """Reports whether a time is still to come, and if so, has step called by then."""
        if due > now:
            self.deadline = min(self.deadline, due)
        return due > now

    def _check_lookup(self, attempt: _Attempt, lookup: Future[list[str]], now: float) -> None:
        if not lookup.done():
            self._wait_for(now + min(0.001 + (now - attempt.began) / 4, 0.05), now)  # its thread cannot wake the driver
            slow = f"the lookup of the name has taken over {self._service.silence} s: check the name servers"
            self._check_overdue(attempt, attempt.began, Failure(FAILED, slow), now)
            return
        self._remove(attempt)
        hosts = [] if lookup.exception() else lookup.result()
        self._turns[attempt.place.address].hosts = self._origin.arrange(hosts)
        self._origin.known[attempt.place.address] = hosts
        self.failures.keep_only(attempt.place.address, hosts)
        if error := lookup.exception():
            self.failures.note(attempt.place, Failure(FAILED, f"the lookup of the name has failed: {error}"), now)

    def _check_link(self, attempt: _Attempt, link: Link, now: float) -> bool:
        """Handles what has arrived, and reports whether that includes the welcome."""
        next(link.frames(now), None)
        if link.failure:
            self.failures.note(link.place, link.failure, now)
            self._remove(attempt)
        elif link.welcome is None:
            self._check_overdue(attempt, link.heard, silent_for(self._service.silence), now)
            if attempt.overdue and not self._wait_for(link.heard + ATTEMPT_TIMEOUT, now):
                self._remove(attempt)
        return link.welcome is not None

    def _check_overdue(self, attempt: _Attempt, heard: float, failure: Failure, now: float) -> None:
        overdue = not self._wait_for(heard + self._service.silence, now)
        if overdue and not attempt.overdue:
            self._turns[attempt.place.address].overdue = True
            self.failures.note_silence(attempt.place, failure, now)
        attempt.overdue = overdue

    def _is_awaited(self, address: int) -> bool:
        return any(a.place.address == address and not a.overdue for a in self._attempts)

    def _advance(self, now: float) -> None:
        """Begins the attempts that are due."""
        while True:
            for address in self._order:
                self._continue_turn(address, now)
            if self._begun == len(self._order):
                if not all(a.overdue for a in self._attempts):
                    return
                slow = {a.place for a in self._attempts} if now < self._began + _SLOW_PATIENCE else set()
                self.failures.end_round(now, slow)
                doublings = min((self._round_at - self._began) / _PAUSE_DOUBLING, 32)
                self._round_at = now + min(_MIN_PAUSE * (2**doublings - 1), _MAX_PAUSE) * _jitter.uniform(0.5, 1)
                self._begun = 0
            last = self._order[self._begun - 1]
            if self._begun and self._is_awaited(last) and not self._turns[last].overdue:
                return
            address = self._order[self._begun]
            if self._wait_for(max(self._round_at, now if address else self._origin.not_before), now):
                return
            self._begin_turn(address, now)

    def _begin_turn(self, address: int, now: float) -> None:
        if not self._begun:
            self._round_at = now
        self._begun += 1
        if address == 0:
            self._origin.not_before = now + _MIN_PAUSE
        self._turns[address].overdue = False
        host, port = self._service.addresses[address]
        if not _is_name(host):
            self._turns[address].hosts = [host]
        elif not any(a.place == (address, host) for a in self._attempts):
            self._attempts.append(_Attempt(Place(address, host), _look_up(host, port), now))
            self.deadline = now
        else:  # The last lookup is overdue, and the resolver takes seconds to repeat a lost query.
            self._turns[address].hosts = self._origin.arrange(self._origin.known.get(address, []))

    def _continue_turn(self, address: int, now: float) -> None:
        """Tries the next IP address, if that is due."""
        turn = self._turns[address]
        while turn.hosts and not (self._is_awaited(address) and self._wait_for(turn.fallback_at, now)):
            host = turn.hosts.pop(0)
            if self._skips(Place(address, host), now):
                continue
            falls_back = turn.hosts and _is_ipv6(turn.hosts[0]) != _is_ipv6(host)
            turn.fallback_at = now + _FALLBACK_DELAY if falls_back else math.inf
            self._make_room()
            self._connect(Place(address, host), now)

    def _skips(self, place: Place, now: float) -> bool:
        """Reports whether a place is left out of the present round.

        A client notices a silent replica just when the others do, and are briefly unavailable. Returning to the silent
        one would then cost another timeout.
        """
        regrouping = now < self._began + _REGROUP_TIME and self.failures.has_unavailable_beside(place)
        return (regrouping and self._origin.failed and place == self._origin.place) or self._is_queued_at(place, now)

    def _is_queued_at(self, place: Place, now: float) -> bool:
        """Reports whether the client seems to wait at a place behind the TLS handshakes of a crowd.

        Another attempt would then only cost CPU time. A working replica ends that wait after HELLO_TIMEOUT.
        """
        links = [link for link in self.links() if self._service.tls and link.connected]
        if len(links) < _CROWDED_ATTEMPTS or all(link.place != place for link in links):
            return False
        waits = [now - link.heard for link in links]
        return min(waits) < _CROWDED_PAUSE and max(waits) < HELLO_TIMEOUT + _CROWDED_PAUSE

    def _connect(self, place: Place, now: float) -> None:
        try:
            link = Link(socket.socket(socket.AF_INET6 if _is_ipv6(place.host) else socket.AF_INET), place, now)
        except OSError as error:
            self.failures.note(place, Failure(FAILED, str(error)), now)
            return
        attempt = _Attempt(place, link, now)
        self._attempts.append(attempt)
        hello = as_last_resort(self._hello) if self.failures.is_last_resort(place, now) else self._hello
        link.open(*self._service.addresses[place.address], self._service.tls, hello)
        self._check_link(attempt, link, now)

    def _make_room(self) -> None:
        """At the limit, ends the oldest attempt that repeats an earlier one, or else the newest.

        So the first attempts at slow replicas can finish, and yet frozen replicas keep no other from being tried.
        """
        opening = [a for a in self._attempts if isinstance(a.work, Link)]
        if len(opening) >= _MAX_ATTEMPTS:
            repeats = (a for i, a in enumerate(opening) if any(b.place == a.place for b in opening[:i]))
            self._remove(next(repeats, opening[-1]))

    def _remove(self, attempt: _Attempt) -> None:
        self._attempts.remove(attempt)
        if isinstance(attempt.work, Link):
            attempt.work.close()
