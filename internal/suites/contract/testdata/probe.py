"""The probe for Python. probes_linux_test.go describes its lines. Its first argument is a key of KINDS."""

import asyncio
import inspect
import itertools
import select
import sys
from collections.abc import Callable

import stampede

KINDS = {
    "blocking": lambda: stampede.Connection(timeout=None),
    "asyncio": lambda: stampede.aio.Connection(timeout=None),
    "client": lambda: stampede.Client(sys.argv[2], timeout=None),
    "aio-client": lambda: stampede.aio.Client(sys.argv[2], timeout=None),
    "aio-reader": lambda: stampede.aio.Reader(sys.argv[2], timeout=None),
}
IS_ASYNC = sys.argv[1].startswith("a")
numbers = itertools.count(1)
opened = []  # It keeps the object until the exit.


async def finish(result: object) -> object:
    return await result if inspect.isawaitable(result) else result


async def within(micros: int, call: Callable, *arguments: object) -> object:
    if IS_ASYNC:
        return await asyncio.wait_for(call(*arguments), micros / 1e6)
    return call(*arguments, timeout=micros / 1e6)


def send(data: object, **options: float) -> object:
    if hasattr(opened[0], "send"):
        return opened[0].send("endings", data, stampede.Guarantee.SAFE, **options)
    return (getattr(opened[0], "submit", None) or opened[0].query)(data, **options)


def label(size: int) -> bytes:
    return (b"%d" % next(numbers)).ljust(size)


async def send_refilled(count: int, size: int) -> None:
    buffer, begun = bytearray(size), []
    for _ in range(count):
        buffer[:] = label(size)
        begun.append(send(buffer))
    buffer[:] = bytes(size)
    for result in begun:
        await finish(result)


async def send_wrong() -> None:
    for data in 7, [1, 2], [b"a"], "text", None, bytes(5 << 20):
        try:
            await finish(send(data))
        except (TypeError, ValueError):
            continue
        raise stampede.Error(f"a {type(data).__name__} was accepted")


async def receive(micros: int | None = None) -> str:
    event = None
    while not isinstance(event, stampede.Message):
        event = await (finish(opened[0].receive()) if micros is None else within(micros, opened[0].receive))
    return f" {event.data.rstrip(b' ')[:20].decode()} {len(event.data)}"


def close() -> object:
    return opened[0].close()


VERBS = {
    "join": lambda: opened[0].join("endings"),
    "leave": lambda: opened[0].leave("endings"),
    "send": send_refilled,
    "wrong": send_wrong,
    "cancel": lambda size, micros: within(micros, getattr(opened[0], "call", send), label(size)),
    "receive": receive,
    "poll": receive,
    "close": close,
    "drop": opened.clear,
    "keep": lambda: None,
    "exit": lambda: None,
}


async def main() -> None:
    opened.append(await finish(KINDS[sys.argv[1]]()))
    lines, verb = sys.stdin.buffer.raw, ""
    while verb != "exit":
        while (
            IS_ASYNC and not select.select([lines], [], [], 0)[0]
        ):  # Between lines that come together, the loop rests.
            await asyncio.sleep(0.005)
        verb, *words = lines.readline().decode().split()
        try:
            result = await finish(VERBS[verb](*map(int, words)))
            print("= ok" + (result if isinstance(result, str) else ""), flush=True)
        except (stampede.Error, TimeoutError) as error:
            print("= error", error, flush=True)


asyncio.run(main())
