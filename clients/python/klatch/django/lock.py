"""The result of cache.lock(). It has the methods of redis-py's Lock, which django-redis returns."""

import hashlib
import math
import secrets
import threading
import time
from collections.abc import Callable
from types import SimpleNamespace
from typing import Self

from ..cache.caller import Value
from ..cache.scopes import Name
from .access import Access


class LockError(ValueError):
    """A lock could not be acquired, or was used without being held."""


class LockNotOwnedError(LockError):
    """A lock has expired, and may have another holder."""


class Lock:
    """A key whose value is its holder's random token. The node compares that token in each release or extension."""

    def __init__(
        self,
        access: Callable[[], Access],
        name: Name,
        timeout: float | None,
        sleep: float,
        blocking: bool,
        blocking_timeout: float | None,
        thread_local: bool,
    ) -> None:
        if timeout and timeout < 0:
            raise ValueError("the timeout of a lock must be positive, or None")
        self.name = name
        self.timeout = timeout
        self.sleep = sleep
        self.blocking = blocking
        self.blocking_timeout = blocking_timeout
        self._access = access
        self._local: threading.local | SimpleNamespace = threading.local() if thread_local else SimpleNamespace()

    def __enter__(self) -> Self:
        if not self.acquire():
            raise LockError(f"somebody else holds the lock {self.name}")
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def acquire(
        self,
        sleep: float | None = None,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        token: str | bytes | None = None,
    ) -> bool:
        """Take the lock, and report whether that has succeeded. An argument replaces that of cache.lock()."""
        sleep = self.sleep if sleep is None else sleep
        blocking = self.blocking if blocking is None else blocking
        blocking_timeout = self.blocking_timeout if blocking_timeout is None else blocking_timeout
        deadline = math.inf if blocking_timeout is None else time.monotonic() + blocking_timeout
        holder = secrets.randbits(63) if token is None else _integer_of(token)
        while not self._access().add(self.name, Value(holder, (), self.timeout or math.inf)):
            if not blocking or time.monotonic() + sleep > deadline:
                return False
            time.sleep(sleep)
        self._local.holder = holder
        return True

    def locked(self) -> bool:
        """Report whether anybody holds the lock."""
        return "ttlMs" in self._access().inspect(self.name)

    def owned(self) -> bool:
        """Report whether this object holds the lock."""
        return bool(self._access().inspect(self.name).get("integer") == getattr(self._local, "holder", math.nan))

    def release(self) -> None:
        holder = self._holder()
        del self._local.holder
        self._check_owned(self._access().release(self.name, holder))

    def extend(self, additional_time: float, replace_ttl: bool = False) -> bool:
        """Add seconds to the time until the lock expires, or replace that time."""
        holder = self._holder()
        if self.timeout is None:
            raise LockError(f"the lock {self.name} has no timeout to extend")
        left = 0 if replace_ttl else self._access().time_left(self.name)
        self._check_owned(self._access().touch(self.name, left + additional_time, holder))
        return True

    def reacquire(self) -> bool:
        """Start the lock's timeout again."""
        return self.extend(self.timeout or math.inf, replace_ttl=True)

    def _holder(self) -> int:
        holder: int | None = getattr(self._local, "holder", None)
        if holder is None:
            raise LockError(f"the lock {self.name} has not been acquired")
        return holder

    def _check_owned(self, was_owned: bool) -> None:
        if not was_owned:
            raise LockNotOwnedError(f"the lock {self.name} has expired, and may have another holder")


def _integer_of(token: str | bytes) -> int:
    return int.from_bytes(hashlib.sha256(token.encode() if isinstance(token, str) else token).digest()[:8], signed=True)
