"""The backend for Django's CACHES."""

import math
import operator
import threading
from collections.abc import Iterable, Mapping
from datetime import timedelta
from typing import Any

from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.cache.backends.base import DEFAULT_TIMEOUT, MEMCACHE_MAX_KEY_LENGTH, BaseCache
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import request_finished, request_started
from django.dispatch import receiver

from ..cache import requests
from ..cache.api import DEFAULT_MAX_BYTES, BaseCaches, Cache, connect
from ..cache.caller import Caller, Value
from ..cache.requests import Request
from ..cache.scopes import Key, Name, name_of
from ..cache.table import Found, Table
from ..cache.values import INTEGERS, encode
from . import transactions
from .access import Access
from .conf import current_site, get_client, get_options
from .lock import Lock
from .pages import page_of


class KlatchCache(BaseCache):
    """A cache whose values live in each process, and are never older than an invalidation on any server.

    LOCATION is "APPLICATION" or "APPLICATION/CACHE". OPTIONS may have MAX_BYTES, IGNORE_EXCEPTIONS and IN_MEMORY. The
    backend adds invalidate_tag, the argument tags of get_or_set, set, set_many and add, and django-redis's lock, ttl,
    pttl, expire, persist and set(nx=True).
    """

    def __init__(self, location: str, params: dict[str, Any]) -> None:
        super().__init__(params)
        self._ignores_errors = params.get("OPTIONS", {}).get("IGNORE_EXCEPTIONS", False)
        try:
            self._cache = _cache_at(location, params.get("OPTIONS", {}))
        except ValueError as error:
            raise ImproperlyConfigured(f"klatch's entry in CACHES is wrong: {error}") from error

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        name = self._name(key, version)
        if found := self._hit(name):
            return found.value
        page = page_of(key)
        access = self._access(quiet=bool(page))
        if found := access.look_up([name]).get(name):
            return found.value
        if page:
            access.note_miss(page, name)
        return default

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        key_of = {self._name(key, version): key for key in keys}
        found = self._access().look_up(key_of)
        return {key: found[name].value for name, key in key_of.items() if name in found}

    def get_or_set(
        self, key: Any, default: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None, *, tags: Iterable = ()
    ) -> Any:
        """Return a key's value. On a miss, one caller in the cluster calls default, and the others wait for it.

        A default that is not callable is added, so that it can be the start of a counter.
        """
        name = self._name(key, version)
        if found := self._hit(name):
            return found.value
        access = self._access(quiet=callable(default))
        read = access.get_or_load if callable(default) else access.get_or_add
        return read(name, default, self._tags(tags), self._ttl(timeout))

    def set(
        self,
        key: Any,
        value: Any,
        timeout: Any = DEFAULT_TIMEOUT,
        version: int | None = None,
        *,
        tags: Iterable = (),
        nx: bool = False,
    ) -> bool | None:
        """Set a key. With nx, as in django-redis, only add it, and report whether it was absent."""
        if nx:
            return self.add(key, value, timeout, version, tags=tags)
        page = page_of(key)
        encoded = Value(encode(value), self._tags(tags), self._ttl(timeout))
        self._access(quiet=bool(page)).set(key, page, self._name(key, version), encoded)
        return None

    def set_many(
        self, data: Mapping, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None, *, tags: Iterable = ()
    ) -> list[Any]:
        scopes = self._tags(tags)
        ttl = self._ttl(timeout)
        values = {self._name(key, version): Value(encode(value), scopes, ttl) for key, value in data.items()}
        self._access().set_many(values)
        return []

    def add(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None, *, tags: Iterable = ()
    ) -> bool:
        return self._access().add(self._name(key, version), Value(encode(value), self._tags(tags), self._ttl(timeout)))

    def incr(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        """Add to an integer of 64 bits. Raise ValueError only for a missing key, because callers then set it."""
        delta = operator.index(delta)
        if delta not in INTEGERS:
            raise OverflowError("the delta of incr or decr must fit into 64 bits")
        result = self._access().increment(self._name(key, version), delta)
        match result["status"]:
            case "missing":
                raise ValueError(f"Key '{key}' not found")
            case "notInteger":
                raise TypeError(f"The value of the key '{key}' is not an integer of 64 bits")
            case "overflow":
                raise OverflowError(f"The value of the key '{key}' would not fit into 64 bits")
        return result["integer"]

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        return self._access().touch(self._name(key, version), self._ttl(timeout))

    def ttl(self, key: Any, version: int | None = None) -> int | None:
        """Return the seconds until a key expires. Return None if it never does, and 0 if it has no value."""
        left = self._access().time_left(self._name(key, version))
        return None if left == math.inf else int(left + 0.5)

    def pttl(self, key: Any, version: int | None = None) -> int | None:
        """Like ttl, in milliseconds."""
        left = self._access().time_left(self._name(key, version))
        return None if left == math.inf else round(1000 * left)

    def expire(self, key: Any, timeout: float | timedelta, version: int | None = None) -> bool:
        """Set the seconds until a key expires, and report whether it has a value."""
        return self.touch(key, timeout.total_seconds() if isinstance(timeout, timedelta) else timeout, version)

    def persist(self, key: Any, version: int | None = None) -> bool:
        """Keep a key from expiring, and report whether it would have."""
        return self.ttl(key, version) is not None and self.touch(key, None, version)

    def lock(
        self,
        key: Any,
        version: int | None = None,
        timeout: float | None = None,
        sleep: float = 0.1,
        blocking: bool = True,
        blocking_timeout: float | None = None,
        thread_local: bool = True,
    ) -> Lock:
        """Return a lock that nobody holds yet. It expires timeout seconds after it has been acquired."""
        return Lock(self._access, self._name(key, version), timeout, sleep, blocking, blocking_timeout, thread_local)

    def incr_version(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        """Like Django's, which would lose the value's tags and its TTL."""
        version = self.version if version is None else version
        name = self._name(key, version)
        access = self._access()
        found = access.look_up([name]).get(name)
        if not found:
            raise ValueError(f"Key '{key}' not found")
        value = Value(found.entry.data, found.entry.scopes[2:], found.entry.time_left())
        access.set_many({self._name(key, version + delta): value})
        access.delete([name])
        return version + delta

    def delete(self, key: Any, version: int | None = None) -> bool:
        """Delete a key, and report whether it had a value. Of concurrent calls, only one gets True."""
        return self._access().delete([self._name(key, version)])

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        self._access().delete([self._name(key, version) for key in keys])

    def invalidate_tag(self, *tags: Key) -> None:
        """Invalidate the current site's values that have one of the tags, whatever their KEY_PREFIX and version."""
        self._access().invalidate(self._tags(tags))

    def clear(self) -> None:
        """Invalidate all values at this LOCATION, of all sites."""
        self._access().invalidate([self._cache._scopes.all])

    def validate_key(self, key: str) -> None:
        """Warn like Django, whose own test of a key takes half as long as the unpickling of a typical value."""
        if len(key) > MEMCACHE_MAX_KEY_LENGTH or " " in key or not key.isprintable():
            super().validate_key(key)

    # BaseCache's versions of these methods lack the tags, or are built from single gets and sets. They run in the
    # request's thread, which has its transaction.

    async def aget_many(self, *args: Any, **kwargs: Any) -> dict[Any, Any]:
        return await sync_to_async(self.get_many)(*args, **kwargs)

    async def aget_or_set(self, *args: Any, **kwargs: Any) -> Any:
        return await sync_to_async(self.get_or_set)(*args, **kwargs)

    async def aset(self, *args: Any, **kwargs: Any) -> bool | None:
        return await sync_to_async(self.set)(*args, **kwargs)

    async def aset_many(self, *args: Any, **kwargs: Any) -> list[Any]:
        return await sync_to_async(self.set_many)(*args, **kwargs)

    async def aincr_version(self, *args: Any, **kwargs: Any) -> int:
        return await sync_to_async(self.incr_version)(*args, **kwargs)

    async def adelete_many(self, *args: Any, **kwargs: Any) -> None:
        await sync_to_async(self.delete_many)(*args, **kwargs)

    async def ainvalidate_tag(self, *tags: Key) -> None:
        await sync_to_async(self.invalidate_tag)(*tags)

    async def aadd(self, *args: Any, **kwargs: Any) -> bool:
        return await sync_to_async(self.add)(*args, **kwargs)

    async def aincr(self, *args: Any, **kwargs: Any) -> int:
        return await sync_to_async(self.incr)(*args, **kwargs)

    def _hit(self, name: Name) -> Found | None:
        """Serve the most common read: a hit in a request whose transaction has no say.

        Return None for any other read. An Access would have the same result, but takes longer than the unpickling.
        """
        request = _current_request()
        if not request:
            return None
        table = self._cache._table()
        found = table.hit(request, name)
        if not found:
            return None
        if caller := request.callers.get(table):
            caller.take_miss(name)
        journal = transactions.current.journals.get(table)
        return None if journal and journal.overrides(name, found.entry) else found

    def _access(self, quiet: bool = False) -> Access:
        table = self._cache._table()
        request = _current_request()
        if request and request is _thread.asgi_request:
            requests.current.set(request)  # so that a lock finds the request from another thread; see _begin_request
        callers = request.callers if request else _thread.callers
        caller = callers.get(table) or callers.setdefault(table, Caller(table, in_request=bool(request)))
        return Access(caller, request or Request(is_call=True), quiet or self._ignores_errors)

    def _name(self, key: Any, version: int | None) -> Name:
        return _of_site(str(self.make_and_validate_key(key, version)))

    def _tags(self, tags: Iterable[Key]) -> tuple[str, ...]:
        if tags == () or tags is None:
            return ()
        return self._cache._scopes.of_tags(tags if isinstance(tags, str) else map(_of_site, tags))

    def _ttl(self, timeout: Any) -> float:
        timeout = self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        return math.inf if timeout is None else float(timeout)  # Django's RedisCache also takes a string


def _of_site(key: Key) -> Name:
    site = current_site()
    return (site, name_of(key)) if site else key


class _Caches(BaseCaches):
    """An application's caches, with the project's SECRET_KEY and the sessions' client."""

    def __init__(self, application: str, in_memory: bool) -> None:
        super().__init__(application)
        self._get_client = connect(get_options(), in_memory) if in_memory else get_client

    def _get_secret(self) -> str | bytes:
        return settings.SECRET_KEY


# Django makes a backend object for each thread or request. All of them must share the process's entries.
_applications: dict[tuple[str, bool], _Caches] = {}


def _cache_at(location: str, options: dict[str, Any]) -> Cache:
    """Return the cache for an entry of CACHES, or raise ValueError."""
    if not isinstance(location, str) or not location or location.count("/") > 1 or ":" in location:
        raise ValueError('LOCATION must name the application, as in "shop" or "shop/pages"; the nodes are in KLATCH')
    if unknown := sorted(options.keys() - {"MAX_BYTES", "IGNORE_EXCEPTIONS", "IN_MEMORY"}):
        raise ValueError(f"unknown OPTIONS {', '.join(unknown)}; use MAX_BYTES, IGNORE_EXCEPTIONS or IN_MEMORY")
    if not isinstance(options.get("IGNORE_EXCEPTIONS", False), bool):  # the text "False" would turn it on
        raise ValueError("IGNORE_EXCEPTIONS must be True or False")
    application, _, name = location.partition("/")
    name = name or "default"
    identity = (application, bool(options.get("IN_MEMORY")))
    caches = _applications.get(identity) or _applications.setdefault(identity, _Caches(*identity))
    if name not in caches._caches:
        max_bytes = options.get("MAX_BYTES", DEFAULT_MAX_BYTES)
        caches._caches.setdefault(name, Cache(caches, name, math.inf, None, max_bytes))  # each call has its own TTL
    return caches._caches[name]


class _Thread(threading.local):
    def __init__(self) -> None:
        self.callers: dict[Table, Caller] = {}  # for the calls outside a request
        self.asgi_request: Request | None = None


_thread = _Thread()


def _current_request() -> Request | None:
    if request := Request.running():
        return request
    request = _thread.asgi_request
    return request if request and not request.ended else None


@receiver(request_started)
def _begin_request(**kwargs: Any) -> None:
    request = Request()
    requests.current.set(request)
    # Under ASGI, Django 5.2 discards the context variables that a receiver sets. But each request has its own thread.
    # https://code.djangoproject.com/ticket/36714
    _thread.asgi_request = request if "scope" in kwargs else None


@receiver(request_finished)
def _end_request(**kwargs: Any) -> None:
    if request := _current_request():
        request.ended = True
        request.callers = {}  # their misses refer to the request, so only the cycle collector could free it
    transactions.current.refresh()
