"""Cancellation, and the cost of many waiting tasks."""

from __future__ import annotations

import asyncio
import cProfile
import signal
import struct
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from unittest.mock import patch

from stampede import Client, Connection, DeadlineError, Error, NotSentError, Service, _services, aio
from support import LONG, Case


@asynccontextmanager
async def mock_service() -> AsyncIterator[Service]:
    """Answers one request in each turn of the event loop, and none that ends with b"ignore"."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        end = b"\x0b" + bytes(12)
        with closing(writer), suppress(EOFError, OSError, asyncio.CancelledError):
            while True:
                frame = await reader.readexactly(int.from_bytes(await reader.readexactly(4), "little"))
                welcome = struct.pack("<BQQ16sQI", 4, 1, 1, b"s" * 16, 0, 1000)
                answer = {1: welcome, 2: b"\x06" + frame[1:], 10: end, 12: end}.get(frame[0])
                for _ in range(len(frame) // 4 if frame[0] == 12 else 1):  # A batch has only empty queries.
                    if answer and not frame.endswith(b"ignore"):
                        writer.write(struct.pack("<I", len(answer)) + answer)
                    await asyncio.sleep(0)

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield Service(f"127.0.0.1:{server.sockets[0].getsockname()[1]}", silence=LONG)


class Cancellation(Case):
    """In tests, close has no default limit, so a task that waited for its peer would never end."""

    async def assert_cancellable(self, job: Awaitable[None], raised: type = asyncio.CancelledError) -> None:
        task = asyncio.ensure_future(job)
        await asyncio.sleep(0)
        task.cancel()
        await asyncio.wait([task], timeout=LONG)
        self.assertRaises(raised, task.result)

    def test_a_cancelled_task_does_not_wait_for_results(self) -> None:
        async def in_with(client: aio.Client) -> None:
            async with client:
                await client.call(b"ignore")

        async def in_stack(client: aio.Client) -> None:
            async with AsyncExitStack() as stack:
                await (await stack.enter_async_context(client)).call(b"ignore")

        async def in_finally(client: aio.Client, *timeout: float) -> None:
            try:
                await client.call(b"ignore")
            finally:
                await client.close(*timeout)

        async def while_closing(client: aio.Client) -> None:
            async with client:
                await client.submit(b"ignore")

        async def main() -> None:
            async with mock_service() as service:
                for job in in_with, in_stack, in_finally, while_closing:
                    with self.assertLogs("stampede"):
                        await self.assert_cancellable(job(await aio.Client(service, timeout=LONG)))
                await self.assert_cancellable(in_finally(await aio.Client(service, timeout=LONG), 0), DeadlineError)

        asyncio.run(main())

    def test_a_cancelled_task_does_not_wait_for_the_daemon(self) -> None:
        async def job(connection: aio.Connection) -> None:
            async with connection:
                self.pause_daemon()
                await connection.send("g", b"")
                await connection.flush()

        async def main() -> None:
            await self.assert_cancellable(job(await aio.Connection(self.path, timeout=LONG)))

        self.start_daemon()
        asyncio.run(main())

    async def cancel_beside_a_full_socket(self) -> list[bytes]:
        """Sends to a paused daemon until the socket is full, and returns the messages."""
        sent: list[bytes] = []

        async def job(connection: aio.Connection) -> None:
            async with connection:
                await connection.send("g", b"cancelled")

        connection = await aio.Connection(self.path, timeout=LONG)
        self.pause_daemon()
        with suppress(DeadlineError):
            while True:
                await connection.send("g", data := b"%1000d" % len(sent), timeout=0.01)
                sent.append(data)
        await self.assert_cancellable(job(connection))
        return sent

    def test_messages_of_a_cancelled_task_arrive_after_its_event_loop_has_ended(self) -> None:
        self.start_daemon()
        with Connection(self.path, timeout=LONG) as receiver:
            receiver.receive()
            receiver.join("g")
            sent = asyncio.run(self.cancel_beside_a_full_socket())
            self.daemon.send_signal(signal.SIGCONT)
            self.assertTrue([receiver.receive(timeout=LONG).data for _ in sent] == sent)


class FullWindow(Case):
    def test_a_timeout_says_whether_the_call_was_sent(self) -> None:
        async def check(call: Callable[[bytes, float], Awaitable[bytes]]) -> None:
            with self.assertRaises(DeadlineError) as raised:
                await call(b"", 0)
            self.assertIsInstance(raised.exception, NotSentError)
            while isinstance(raised.exception, NotSentError):  # On a busy machine, a call can expire at once.
                with self.assertRaises(DeadlineError) as raised:
                    await call(b"ignore", 0.01)
            self.assertIn("command 1 ", str(raised.exception))
            with patch.object(_services, "_WINDOW", 1), self.assertRaises(NotSentError):
                await call(b"", 0.01)

        async def main() -> None:
            async with mock_service() as service:
                client = await aio.Client(service, timeout=LONG)
                blocking = await asyncio.to_thread(Client, service, timeout=LONG)
                try:
                    await check(client.call)
                    await check(lambda *args: asyncio.to_thread(blocking.call, *args))
                finally:
                    with suppress(DeadlineError):
                        await client.close(0)
                    with suppress(DeadlineError):
                        blocking.close(0)

        asyncio.run(main())

    def test_close_does_not_succeed_when_it_is_repeated_without_an_outcome(self) -> None:
        def check_blocking(service: Service) -> None:
            client = Client(service, timeout=LONG)
            client.submit(b"ignore")
            self.assertRaises(DeadlineError, client.close, 0)
            self.assertRaisesRegex(Error, "earlier close .* may be lost", client.close)

        async def main() -> None:
            async with mock_service() as service:
                await asyncio.to_thread(check_blocking, service)
                client = await aio.Client(service, timeout=LONG)
                await client.submit(b"ignore")
                with self.assertLogs("stampede"), self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(client.close(), 0.01)
                with self.assertRaisesRegex(Error, "earlier close .* may be lost"):
                    await client.close()

        asyncio.run(main())

    def test_submit_does_not_overtake_calls_that_wait_for_room(self) -> None:
        async def main() -> None:
            async with mock_service() as service, aio.Client(service, timeout=LONG) as client:
                first = await client.submit(b"")
                calls = asyncio.gather(*(client.call(b"") for _ in range(40)))
                await first.result()
                self.assertEqual((await client.submit(b"")).number, 42)
                await calls

        with patch.object(_services, "_WINDOW", 1):
            asyncio.run(main())


class Growth(Case):
    async def assert_linear(self, call: Callable[[], Awaitable[object]]) -> None:
        """Compares the numbers of function calls for each of few and of many concurrent tasks."""
        costs = []
        for tasks in 60, 600:
            with cProfile.Profile() as profile:
                await asyncio.gather(*(call() for _ in range(tasks)))
            costs.append(sum(entry.callcount for entry in profile.getstats()) / tasks)
        self.assertLess(costs[1], 2 * costs[0])

    def test_the_work_for_a_request_does_not_grow_with_the_waiting_tasks(self) -> None:
        async def main() -> None:
            async with mock_service() as service:
                async with aio.Reader(service, timeout=LONG) as reader:
                    await self.assert_linear(lambda: reader.query(b""))
                async with aio.Client(service, timeout=LONG) as client:
                    await self.assert_linear(lambda: client.call(b""))
                    with patch.object(_services, "_WINDOW", 4):
                        await self.assert_linear(lambda: client.call(b""))

        asyncio.run(main())

    def test_each_of_many_receivers_gets_an_event_in_turn(self) -> None:
        async def main() -> None:
            async with aio.Connection(self.path, timeout=LONG) as connection:
                await connection.receive()
                await connection.join("g")
                tasks = [asyncio.ensure_future(connection.receive()) for _ in range(200)]
                await asyncio.sleep(0)
                for i in range(100):
                    await connection.send("g", bytes([i]))
                    tasks[i].cancel()
                self.assertEqual([m.data[0] for m in await asyncio.gather(*tasks[100:])], list(range(100)))

        self.start_daemon()
        asyncio.run(main())
