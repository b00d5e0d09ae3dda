"""Sends bursts of numbered messages or commands, and checks what returns.

Usage: bursts.py KIND [ADDRESS] SIZE BURST WARMUP DURATION. See script in interfaces_linux_test.go.
"""

import asyncio
import itertools
import sys
import time
from collections.abc import Iterator

import stampede
import stampede.aio

KIND = sys.argv[1]
SIZE, BURST = map(int, sys.argv[-4:-2])
WARMUP, DURATION = map(float, sys.argv[-2:])
FILLING = (b"e" if KIND == "follower" else b"x") * (SIZE - 8)  # The service emits the commands that end in an e.


def bursts() -> Iterator[list[bytes]]:
    """Yields the numbers of each burst until the time is over, and then prints the rate."""
    numbers = (n.to_bytes(8, "little") for n in itertools.count())
    for length in WARMUP, DURATION:
        began, count = time.monotonic(), 0
        while count == 0 or time.monotonic() - began < length:
            yield list(itertools.islice(numbers, BURST))
            count += BURST
    print(count / (time.monotonic() - began))


def check(data: bytes, number: bytes, size: int) -> None:
    if len(data) != size or data[:8] != number:
        sys.exit(f"got {len(data)} bytes with the number {data[:8].hex()}, want {size} with {number.hex()}")


def blocking() -> None:
    with stampede.Connection() as connection:
        connection.join("python")
        for burst in bursts():
            for number in burst:
                connection.send("python", number + FILLING)
            for number in burst:
                while not isinstance(event := connection.receive(), stampede.Message):
                    pass
                check(event.data, number, SIZE)


async def with_asyncio() -> None:
    async with stampede.aio.Connection() as connection:
        await connection.join("asyncio")
        for burst in bursts():
            for number in burst:
                await connection.send("asyncio", number + FILLING)
            for number in burst:
                while not isinstance(event := await connection.receive(), stampede.Message):
                    pass
                check(event.data, number, SIZE)


def commands(client: stampede.Client, burst: list[bytes]) -> None:
    pending = [client.submit(number + FILLING) for number in burst]
    for number, command in zip(burst, pending, strict=True):
        check(command.result(), number, 8)


def service() -> stampede.Service:
    return stampede.Service(sys.argv[2], silence=30)  # A busy machine must not make the client connect again.


def client() -> None:
    with stampede.Client(service(), timeout=60) as client:
        for burst in bursts():
            commands(client, burst)


def follower() -> None:
    with stampede.Reader(service(), timeout=60) as reader:
        position = reader.query(b"position").position
    with stampede.Client(service()) as client, stampede.Follower(service(), after=position) as follower:
        for burst in bursts():
            commands(client, burst)
            for number in burst:
                check(follower.receive().data, number, SIZE)


{"blocking": blocking, "asyncio": lambda: asyncio.run(with_asyncio()), "client": client, "follower": follower}[KIND]()
