"""Runs background work as a request."""

import asyncio
import functools
import inspect
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, overload

from ..client.call import OPTIONAL_TIMEOUT
from ..client.handover import current_reader
from .lane import unfinished
from .requests import Request
from .waiting import wait_for_all


class Job:
    """The context manager and the decorator that job returns."""

    _request: Request | None = None

    def __call__[F: Callable[..., Any]](self, function: F) -> F:
        return job(function)

    def __enter__(self) -> None:
        if self._request:
            raise RuntimeError("this job is already running; call job() for each with statement")
        self._request = Request.within(current_reader.get(), is_call=False)
        self._request.__enter__()
        self._fills: set[Future[None]] = set()
        self._token = unfinished.set(self._fills)

    def __exit__(self, *_: object) -> None:
        wait_for_all(self._end(), OPTIONAL_TIMEOUT)

    async def __aenter__(self) -> None:
        self.__enter__()

    async def __aexit__(self, *_: object) -> None:
        if fills := self._end():
            await asyncio.wait(map(asyncio.wrap_future, fills), timeout=OPTIONAL_TIMEOUT)

    def _end(self) -> set[Future[None]]:
        """End the request, and return its fills to wait for. A forked worker may exit without running atexit."""
        request = self._request
        assert request
        self._request = None
        unfinished.reset(self._token)
        request.__exit__()
        if outer := current_reader.get():  # which must see the effects of the job's writes and locks
            outer.expire_checks()
            outer.has_locked |= request.has_locked
        return self._fills.copy()


@overload
def job() -> Job: ...


@overload
def job[F: Callable[..., Any]](function: F, /) -> F: ...


def job(function: Callable[..., Any] | None = None, /) -> Any:
    """Treat background work as a web request, so that its reads of all caches share a check.

    Use it as "with job():" or "async with job():", or decorate a function, async or not, with "@job". A job sees every
    invalidation and write that has returned before it began, and later ones within three seconds. Inside a running
    request or job, it continues that one.
    """
    if function is None:
        return Job()
    if not callable(function):
        raise TypeError('job takes a function, as in "@job", or no argument, as in "with job():"')

    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError('a generator runs only after its call has returned; put "with job():" around its consumer')

    def wrapper(*args: Any, **kwargs: Any) -> Any:
        with Job():
            return function(*args, **kwargs)

    async def async_wrapper(*args: Any, **kwargs: Any) -> Any:
        async with Job():
            return await function(*args, **kwargs)

    return functools.wraps(function)(async_wrapper if inspect.iscoroutinefunction(function) else wrapper)
