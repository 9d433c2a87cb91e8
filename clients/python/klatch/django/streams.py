"""Ends the locked blocks of an asynchronous stream whose browser has disconnected."""

import asyncio
from collections.abc import AsyncIterator

from ..session.block import end_abandoned_blocks
from ..session.locks import Locks

_cleanups: set[asyncio.Task[None]] = set()  # an event loop keeps only weak references to its tasks


async def watched_stream(content: AsyncIterator[bytes], locks: Locks) -> AsyncIterator[bytes]:
    """Yield the parts of content, and end its blocks when the task that sends them has ended.

    A `finally` would not do: Django cancels that task, but does not close this generator.
    """

    def clean_up(sender: asyncio.Task[object]) -> None:
        if locks.blocks.owners:
            task = asyncio.create_task(end_abandoned_blocks(locks))
            _cleanups.add(task)
            task.add_done_callback(_cleanups.discard)

    if sender := asyncio.current_task():
        sender.add_done_callback(clean_up)
    async for part in content:
        yield part
