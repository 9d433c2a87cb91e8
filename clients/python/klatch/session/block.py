"""The context manager of a locked block. An adapter supplies the steps that depend on its framework."""

import abc
import asyncio
import contextlib
import contextvars
import logging
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from .locks import Locks

logger = logging.getLogger("klatch")

# The locked blocks that the running code is inside, outermost first. An asyncio task or a sync_to_async call that is
# started in a block inherits this value.
_entered: contextvars.ContextVar[tuple[Block, ...]] = contextvars.ContextVar("klatch_blocks", default=())


class Block(abc.ABC):
    """A locked block: one use of `with` or `async with`.

    A block inside another one runs at once. Blocks in concurrent tasks or threads of one request run one at a time.
    """

    def __init__(self, locks: Locks) -> None:
        self.locks = locks
        self._task: asyncio.Task[object] | None = None  # the one that has entered with `async with`

    @property
    def is_abandoned(self) -> bool:
        """Whether the code inside the block will not go on, given that the current task has ended the request."""
        return self._task is not None and (self._task.done() or self._task is asyncio.current_task())

    @abc.abstractmethod
    def begin(self) -> None:
        """Take the session's lock on behalf of this block, and bring the session up to date."""

    @abc.abstractmethod
    def save(self) -> None:
        """Save the block's changes."""

    async def abegin(self) -> None:
        await self.run(self.begin)

    async def run(self, step: Callable[[], None]) -> None:
        """Run a blocking step, such as begin or save, in a new thread, off the event loop.

        A shared thread pool could fill up with requests that wait for a session's lock. The request that holds the lock
        would then find no thread in which to save and release it.
        """
        executor = ThreadPoolExecutor(1, "klatch-block")
        result = executor.submit(contextvars.copy_context().run, step)
        executor.shutdown(wait=False)
        await uninterrupted(asyncio.wrap_future(result))

    def __enter__(self) -> None:
        self.locks.blocks.take(self, enclosing_blocks())
        try:
            self.begin()
            _entered.set((*enclosing_blocks(), self))
        except BaseException as error:
            with self._leaving(error):
                self._release()
            raise

    async def __aenter__(self) -> None:
        await self.locks.blocks.atake(self, enclosing_blocks())
        self._task = asyncio.current_task()
        try:
            await self.abegin()
            _entered.set((*enclosing_blocks(), self))
        except BaseException as error:
            with self._leaving(error):
                await self.run(self._release)
            raise

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        with self._leaving(error):
            self._finish()

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        with self._leaving(error):
            await self.run(self._finish)

    def _finish(self) -> None:
        if self not in self.locks.blocks:  # end_abandoned_blocks has ended it
            return
        try:
            self.save()
        finally:
            self._release()

    def _release(self) -> None:
        self.locks.release(self)

    @contextlib.contextmanager
    def _leaving(self, pending: BaseException | None) -> Iterator[None]:
        """Wrap the step that saves or unlocks at the end of a block. Afterwards, let the request's next block run.

        pending is the exception with which the block has ended, if any. If there is one, an error of the wrapped step
        is only logged. Raising that error would hide pending, which may be a task's cancellation.
        """
        try:
            yield
        except Exception as error:
            if pending is None:
                raise
            logger.warning("klatch: cannot save the session after an exception in a locked block: %s", error)
        finally:
            self.locks.blocks.end(self)
            # Remove this block from _entered. ContextVar.reset cannot do that: it fails in another task than the one
            # that entered the block, as when the block is in a generator that another task closes.
            _entered.set(enclosing_blocks())


def enclosing_blocks() -> tuple[Block, ...]:
    """Return the locked blocks that the caller is inside, outermost first.

    A task that was started inside a block may outlive that block, so blocks that have ended are left out.
    """
    return tuple(block for block in _entered.get() if block in block.locks.blocks)


async def end_abandoned_blocks(locks: Locks) -> None:
    """Save and unlock the blocks in which a request's stream has been left suspended.

    If the browser disconnects, nothing closes the generator of a streamed body. A block around its `yield` would keep
    the lock until the garbage collector runs. Blocks in tasks that outlive the request go on.
    """
    for block in reversed(locks.blocks.owners):
        if isinstance(block, Block) and block.is_abandoned:
            await block.__aexit__(GeneratorExit, GeneratorExit(), None)


async def uninterrupted[T](work: Awaitable[T], grace: float | None = None) -> T:
    """Await work, and delay any cancellation until it is done.

    The work may run in a thread, which cannot be stopped. If a canceled request ended at once, and a node then granted
    a lock to that thread, nobody would release the lock.

    If grace is given, the work itself is canceled that many seconds after the caller was canceled.
    """
    future = asyncio.ensure_future(work)
    cancellation = None
    while not future.done():
        try:
            await asyncio.wait([future])
        except asyncio.CancelledError as error:
            cancellation = error
            if grace is not None:
                asyncio.get_running_loop().call_later(grace, future.cancel)
    if cancellation:
        raise cancellation from future.exception()
    return future.result()
