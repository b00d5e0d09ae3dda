"""What the tests share. They run from go test, which names a program that can be a daemon in TEST_PROGRAM."""

from __future__ import annotations

import asyncio
import dis
import inspect
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FrameType

import stampede

PROGRAM = os.environ["TEST_PROGRAM"]
LONG = 600  # seconds that are enough on a busy machine


# Without this, the end of a with statement or of the program would wait for only some seconds.
PRELUDE = """
from stampede import _blocking, _drivers, _exit, aio as _aio
_drivers.CLOSE_TIMEOUT = _aio.CLOSE_TIMEOUT = _exit.TIMEOUT = None
_blocking._Resource.close.__defaults__ = _aio._Resource.close.__defaults__ = (None,)
"""
exec(PRELUDE, {})


def wait_until(condition: Callable[[], object]) -> None:
    while not condition():
        time.sleep(0.005)


def interrupt() -> None:
    raise KeyboardInterrupt


def interruptions(
    handler: Callable[[], object] = interrupt, step: int = 1, *, twice: bool = False
) -> Iterator[Callable[..., None]]:
    """Yields functions that make a call, and run a signal handler step instructions of the package later each time.

    With twice, a second signal is pending, whose handler runs when the next function of the package begins.
    """
    if sys.version_info < (3, 11):
        raise unittest.SkipTest("exceptions from a trace function can crash this interpreter")
    turn, left = 0, -1

    def trace(frame: FrameType, event: str, _: object) -> object:
        nonlocal left
        if not frame.f_globals["__name__"].startswith("stampede"):
            return None
        frame.f_trace_opcodes = True
        # These have no handlers, and check no signals. The second is new in Python 3.14.
        is_nop = dis.opname[frame.f_code.co_code[frame.f_lasti]] in ("NOP", "NOT_TAKEN")
        if event == "opcode" and not is_nop and (left := left - 1) == -1:
            handler()
        return trace

    def profile(frame: FrameType, event: str, _: object) -> None:
        is_ours = frame.f_globals["__name__"].startswith("stampede")
        is_generator = frame.f_code.co_flags & inspect.CO_GENERATOR  # Closing one checks no signals.
        if left < 0 and event == "call" and is_ours and not is_generator:
            handler()

    def attempt(call: Callable[..., object], *args: object) -> None:
        sys.setprofile(profile if twice else None)
        sys.settrace(trace)
        try:
            call(*args)
        except KeyboardInterrupt:
            pass
        finally:
            sys.settrace(None)
            sys.setprofile(None)

    sys._getframe().f_trace_opcodes = True  # Python 3.12 needs this before settrace
    while left < 0:
        turn = left = turn + step
        yield attempt
    assert turn > 50


def receive_under_signals(source: stampede.Connection | stampede.Follower, count: int) -> list[object]:
    """Receives events while a signal handler often raises an exception."""
    events, armed = [], False

    def interrupt_once(*_: object) -> None:
        nonlocal armed
        if armed:
            armed = False
            raise KeyboardInterrupt

    signal.signal(signal.SIGALRM, interrupt_once)
    signal.setitimer(signal.ITIMER_REAL, 0.0001, 0.0001)
    try:
        while len(events) < count:
            try:
                armed = True
                event = source.receive(LONG)
                armed = False
                events.append(event)
            except KeyboardInterrupt:
                pass
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
    return events


class Blocked:
    """Gives an object of stampede.aio the blocking interface, so that one test covers both drivers."""

    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()

    def __init__(self, inner: object) -> None:
        self.inner = inner

    def __getattr__(self, name: str) -> object:
        attribute = getattr(self.inner, name)
        if not callable(attribute):
            return attribute

        async def call(*args: object, **keywords: object) -> object:
            result = await attribute(*args, **keywords)
            return Blocked(result) if inspect.getmodule(type(result)) is stampede.aio else result

        return lambda *args, **keywords: asyncio.run_coroutine_threadsafe(call(*args, **keywords), self.loop).result()

    def __iter__(self) -> Blocked:
        return self

    def __next__(self) -> object:
        try:
            return self.__getattr__("__anext__")()
        except StopAsyncIteration:
            raise StopIteration from None


class Case(unittest.TestCase):
    api = stampede  # subclasses choose stampede or Blocked(stampede.aio)

    def open(self, kind: str, *args: object, **keywords: object) -> object:
        opened = getattr(self.api, kind)(*args, **{"timeout": LONG, **keywords})
        self.addCleanup(opened.close, LONG)
        return opened

    def start(self, *args: str, **streams: object) -> subprocess.Popen[str]:
        process = subprocess.Popen([PROGRAM, *args], stdin=subprocess.PIPE, text=True, **streams)
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process

    def start_daemon(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        Path(directory.name, "stampede").mkdir(mode=0o700)
        self.path = Path(directory.name, "stampede", "stampede.sock")
        self.restart_daemon()

    def restart_daemon(self) -> None:
        self.path.unlink(missing_ok=True)
        flags = ["--config", os.devnull, "--id", "1", "--expect", "1", "--bind", "127.0.0.1:0"]
        flags += "--daemon-log-level", "error", "--detect", "1m"
        flags += "--cluster", str(self.path.parents[1]), "--daemon-socket", str(self.path)
        self.daemon = self.start("daemon", *flags)
        while True:
            try:
                return stampede.Connection(self.path, timeout=LONG).close()
            except stampede.UnavailableError:
                self.assertIsNone(self.daemon.poll())
                time.sleep(0.005)

    def pause_daemon(self) -> None:
        self.daemon.send_signal(signal.SIGSTOP)
        os.waitpid(self.daemon.pid, os.WUNTRACED)

    def python(self, code: str, *, python: str = sys.executable, before: str = "", **variables: str) -> str:
        """Runs a program, and returns what it prints. The line before precedes the import of the package."""
        command = [
            python,
            "-W",
            "error::ResourceWarning",
            "-W",
            "ignore::DeprecationWarning",
            "-c",
            before + PRELUDE + code,
        ]
        done = subprocess.run(command, env={**os.environ, **variables}, capture_output=True, text=True, check=False)
        self.assertEqual((done.returncode, done.stderr), (0, ""), done.stderr)
        return done.stdout

    def examples(self, heading: str) -> list[tuple[str, str]]:
        """Returns the programs in a section of the manual, each with the output that its comments announce."""
        manual = (Path(__file__).parents[3] / "docs/python.md").read_text()
        programs = re.findall(r"```python\n(.*?)```", manual.split(f"\n## {heading}\n")[1].split("\n## ")[0], re.DOTALL)
        self.assertTrue(programs)
        programs = [re.sub(r"(with .*?)\) as", r"\1, timeout=None) as", p).replace("(, ", "(") for p in programs]
        return [(p, "".join(re.findall(r"print\(.*  # (.*\n)", p))) for p in programs]
