"""The program for Python. After "blocking" or "asyncio", it has the arguments that clients_linux_test.go describes."""

import asyncio
import itertools
import mmap
import os
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import stampede

kind, ending = sys.argv[1:3]
size, count, pause = map(int, sys.argv[3:6])
with Path(sys.argv[6]).open("r+b") as file:
    record = memoryview(mmap.mmap(file.fileno(), 8)).cast("Q")


def messages() -> Iterator[bytes]:
    """Yields messages, records each when the next is asked for, and carries out the ending except for closing."""
    for number in itertools.count(1):
        yield (b"%d" % number).ljust(size)
        record[0] = number
        if number == count and ending == "exit":
            os._exit(0)  # Exit handlers would close the connection.
        if number == count and ending == "exec":
            os.execl("/bin/true", "true")
        if number == count and ending == "close":
            return
        if pause:
            time.sleep(pause / 1000)


def await_gate() -> None:
    while not Path(sys.argv[6] + ".go").exists():
        time.sleep(0.005)


def check(event: object) -> None:
    """Checks and records an event that a reader has received."""
    if isinstance(event, stampede.Message):
        if event.data != (b"%d" % (record[0] + 1)).ljust(size):
            sys.exit("a wrong message")
        record[0] += 1
        time.sleep(pause / 1000)


async def main() -> None:
    async with stampede.aio.Connection(timeout=None) as connection:
        if ending == "read":
            await connection.join("endings")
            await_gate()
            while True:
                check(await connection.receive())
        for message in messages():
            await connection.send("endings", message)


try:
    if kind == "asyncio":
        asyncio.run(main())
    else:
        with stampede.Connection(timeout=None) as connection:
            if ending == "read":
                connection.join("endings")
                await_gate()
                while True:
                    check(connection.receive())
            for message in messages():
                connection.send("endings", message)
except stampede.Error as error:
    print(error)
