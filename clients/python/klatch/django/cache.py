"""The backend for Django's CACHES."""

# Otherwise, each read would evaluate the annotations of a nested function, which costs more than a hit.
from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, NoReturn

from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.cache.backends.base import DEFAULT_TIMEOUT, BaseCache
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import request_finished, request_started
from django.dispatch import receiver
from django.http import HttpResponse

from ..cache import requests
from ..cache.api import DEFAULT_MAX_BYTES, BaseCaches, Cache, connect
from ..cache.puts import Ledger
from ..cache.scopes import Key, Name, name_of
from ..cache.table import Found, Loaded, Table, decode, encode
from .conf import current_site, get_client, get_options
from .transactions import Write, journal, send


class KlatchCache(BaseCache):
    """A cache whose values live in each process, and are never older than an invalidation on any server.

    LOCATION is "APPLICATION" or "APPLICATION/CACHE". OPTIONS may have MAX_BYTES and IN_MEMORY. The backend adds
    invalidate_tag, and the argument tags of get_or_set, set and set_many.
    """

    def __init__(self, location: str, params: dict[str, Any]) -> None:
        super().__init__(params)
        try:
            self._cache = _cache_at(location, params.get("OPTIONS", {}))
        except ValueError as error:
            raise ImproperlyConfigured(f"klatch's entry in CACHES is wrong: {error}") from error

    def get(self, key: Any, default: Any = None, version: int | None = None) -> Any:
        name = self._name(key, version)
        found = self._hit(name) or self._access().look_up([name]).get(name)
        return found.value if found else default

    def get_many(self, keys: Iterable[Any], version: int | None = None) -> dict[Any, Any]:
        key_of = {self._name(key, version): key for key in keys}
        found = self._access().look_up(key_of)
        return {key: found[name].value for name, key in key_of.items() if name in found}

    def get_or_set(
        self, key: Any, default: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None, *, tags: Iterable = ()
    ) -> Any:
        """Return a key's value. On a miss, one caller in the cluster calls default, and the others wait for it."""
        name = self._name(key, version)
        if found := self._hit(name):
            return found.value
        load = default if callable(default) else lambda: default
        return self._access().get_or_load(name, load, self._tags(tags), self._ttl(timeout))

    def set(
        self, key: Any, value: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None, *, tags: Iterable = ()
    ) -> None:
        self._access().set(self._name(key, version), value, self._tags(tags), self._ttl(timeout))

    def set_many(
        self, data: Mapping, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None, *, tags: Iterable = ()
    ) -> list[Any]:
        pickles = {self._name(key, version): encode(value) for key, value in data.items()}
        self._access().put(pickles, self._tags(tags), self._ttl(timeout))
        return []

    def touch(self, key: Any, timeout: Any = DEFAULT_TIMEOUT, version: int | None = None) -> bool:
        name = self._name(key, version)
        return self._access().copy(name, name, self._ttl(timeout))

    def incr_version(self, key: Any, delta: int = 1, version: int | None = None) -> int:
        """Like Django's, which would lose the value's tags."""
        version = self.version if version is None else version
        name = self._name(key, version)
        access = self._access()
        if not access.copy(name, self._name(key, version + delta), self._ttl(DEFAULT_TIMEOUT)):
            raise ValueError(f"Key '{key}' not found")
        access.invalidate_keys([name])
        return version + delta

    def delete(self, key: Any, version: int | None = None) -> bool:
        """Invalidate a key, and report whether it had a value just before. Two concurrent calls can both get True."""
        name = self._name(key, version)
        access = self._access()
        found = access.look_up([name], record=False)
        access.invalidate_keys([name])
        return bool(found)

    def delete_many(self, keys: Iterable[Any], version: int | None = None) -> None:
        self._access().invalidate_keys([self._name(key, version) for key in keys])

    def invalidate_tag(self, *tags: Key) -> None:
        """Invalidate the current site's values that have one of the tags, whatever their KEY_PREFIX and version."""
        self._access().invalidate(self._tags(tags))

    def clear(self) -> None:
        """Invalidate all values at this LOCATION, of all sites."""
        self._access().invalidate([self._cache._scopes.all])

    def add(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise _needs_redis_port("add")

    def incr(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise _needs_redis_port("incr")

    def decr(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise _needs_redis_port("decr")

    # BaseCache's versions of these methods lack the tags, or are built from single gets and sets. They run in the
    # request's thread, which has its transaction.

    async def aget_many(self, *args: Any, **kwargs: Any) -> dict[Any, Any]:
        return await sync_to_async(self.get_many)(*args, **kwargs)

    async def aget_or_set(self, *args: Any, **kwargs: Any) -> Any:
        return await sync_to_async(self.get_or_set)(*args, **kwargs)

    async def aset(self, *args: Any, **kwargs: Any) -> None:
        await sync_to_async(self.set)(*args, **kwargs)

    async def aset_many(self, *args: Any, **kwargs: Any) -> list[Any]:
        return await sync_to_async(self.set_many)(*args, **kwargs)

    async def aincr_version(self, *args: Any, **kwargs: Any) -> int:
        return await sync_to_async(self.incr_version)(*args, **kwargs)

    async def adelete_many(self, *args: Any, **kwargs: Any) -> None:
        await sync_to_async(self.delete_many)(*args, **kwargs)

    async def ainvalidate_tag(self, *tags: Key) -> None:
        await sync_to_async(self.invalidate_tag)(*tags)

    async def aincr(self, *args: Any, **kwargs: Any) -> NoReturn:
        raise _needs_redis_port("aincr")

    def _hit(self, name: Name) -> Found | None:
        """Serve the most common read: a hit in a request that has already checked, and whose transaction has no writes.

        Return None for any other read. An _Access would have the same result, but takes longer than the unpickling.
        """
        request = _current_request()
        ledger = request.ledgers.get(self._cache._table()) if request else None
        return ledger.hit(request, name) if ledger and not journal.refresh() else None

    def _access(self) -> _Access:
        return _Access(self._cache._table())

    def _name(self, key: Any, version: int | None) -> Name:
        return _of_site(str(self.make_and_validate_key(key, version)))

    def _tags(self, tags: Iterable[Key]) -> tuple[str, ...]:
        if tags == ():
            return ()
        return self._cache._scopes.of_tags(tags if isinstance(tags, str) else map(_of_site, tags))

    def _ttl(self, timeout: Any) -> float:
        timeout = self.default_timeout if timeout is DEFAULT_TIMEOUT else timeout
        return math.inf if timeout is None else float(timeout)  # Django's RedisCache also takes a string


class _Access:
    """One call of the backend. It joins the caller's request and transaction to this process's entries."""

    def __init__(self, table: Table) -> None:
        request = _current_request()
        ledgers = request.ledgers if request else _thread.ledgers
        self._table = table
        self._request = request or requests.Request()
        self._ledger = ledgers.get(table) or ledgers.setdefault(table, Ledger(table, in_request=bool(request)))
        self._has_writes = journal.refresh()  # whether an open transaction has invalidated or put anything

    def look_up(self, names: Collection[Name], record: bool = True) -> dict[Name, Found]:
        if not self._has_writes:
            return self._ledger.look_up(self._request, names, record)
        untouched = [name for name in names if not journal.touches(self._table.scopes_of(name))]
        shared = self._ledger.look_up(self._request, untouched, record) if untouched else {}
        found = {name: result for name, result in shared.items() if not journal.touches(result.entry.scopes)}
        for name in names:
            put = journal.put_of(self._table.scopes.of_key(name))
            if put and time.monotonic() < put.entry.expires and (result := decode(put.entry)):
                found[name] = result
        return found

    def get_or_load(self, name: Name, load: Callable[[], Any], tags: tuple[str, ...], ttl: float) -> Any:
        def load_one(_: list[Name]) -> list[Loaded]:
            return [Loaded(load(), tags, ttl)]

        is_private = self._has_writes and (journal.has_changes or journal.touches(self._table.scopes_of(name)))
        if ttl > 0 and not is_private:
            self._ledger.forget_misses([name])
            return self._table.read(self._request, [name], load_one)[name].value
        # The load may read the transaction's uncommitted rows, so nobody else gets its result before the commit.
        if found := self.look_up([name]):
            return found[name].value
        value = load()
        if ttl > 0:
            self.put({name: encode(value)}, tags, ttl, is_load=True)
        return value

    def set(self, name: Name, value: Any, tags: tuple[str, ...], ttl: float) -> None:
        # After a miss, cache_page stores a response and the names of the headers on which it varies, but has missed
        # only one of the two keys. If the other put were an invalidation, the requests for a slow page would purge each
        # other's results, and would fail in an outage.
        data = encode(value)
        is_load = (
            self._ledger.has_missed
            and not journal.touches(self._table.scopes_of(name) + tags)
            and (isinstance(value, HttpResponse) or self._ledger.only_renews(name, data, tags, ttl))
        )
        self.put({name: data}, tags, ttl, is_load)

    def put(self, pickles: dict[Name, bytes], tags: tuple[str, ...], ttl: float, is_load: bool = False) -> None:
        if ttl <= 0:
            self.invalidate_keys(pickles)
            return
        puts = [self._ledger.prepare(self._request, name, data, tags, ttl, is_load) for name, data in pickles.items()]
        self._write(Write(self._ledger, self._request, puts=puts))

    def copy(self, source: Name, target: Name, ttl: float) -> bool:
        """Put a key's value with its tags, and report whether there is one."""
        found = self.look_up([source], record=False)
        if found:
            self._ledger.forget_misses([target])
            self.put({target: found[source].entry.data}, found[source].entry.scopes[2:], ttl)
        return bool(found)

    def invalidate_keys(self, names: Collection[Name]) -> None:
        self.invalidate([self._table.scopes.of_key(name) for name in names], names)

    def invalidate(self, scopes: Sequence[str], names: Collection[Name] | None = None) -> None:
        """Invalidate scopes. names has their keys, unless they are tags or the whole cache."""
        self._ledger.forget_misses(names)
        self._write(Write(self._ledger, self._request, scopes))

    def _write(self, write: Write) -> None:
        if not journal.defer(write):
            send([write])


def _of_site(key: Key) -> Name:
    site = current_site()
    return (site, name_of(key)) if site else key


def _needs_redis_port(method: str) -> NotImplementedError:
    return NotImplementedError(
        f"klatch's cache has no {method}(), because counters and locks need atomic writes. Give that code another "
        "entry in CACHES, with Django's RedisCache on klatch's Redis port. To cache a result, use get_or_set()."
    )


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
    if unknown := sorted(options.keys() - {"MAX_BYTES", "IN_MEMORY"}):
        raise ValueError(f"unknown OPTIONS {', '.join(unknown)}; use MAX_BYTES or IN_MEMORY")
    application, _, name = location.partition("/")
    name = name or "default"
    identity = (application, bool(options.get("IN_MEMORY")))
    caches = _applications.get(identity) or _applications.setdefault(identity, _Caches(*identity))
    if name not in caches._caches:
        max_bytes = options.get("MAX_BYTES", DEFAULT_MAX_BYTES)
        caches._caches.setdefault(name, Cache(caches, name, math.inf, None, max_bytes))  # each call has its own TTL
    return caches._caches[name]


class _Request(requests.Request):
    def __init__(self) -> None:
        super().__init__()
        self.ledgers: dict[Table, Ledger] = {}


class _Thread(threading.local):
    def __init__(self) -> None:
        self.ledgers: dict[Table, Ledger] = {}  # for the calls outside a request
        self.asgi_request: _Request | None = None


_thread = _Thread()


def _current_request() -> _Request | None:
    for request in (requests.current.get(), _thread.asgi_request):
        if isinstance(request, _Request) and not request.ended:
            return request
    return None


@receiver(request_started)
def _begin_request(**kwargs: Any) -> None:
    request = _Request()
    requests.current.set(request)
    # Under ASGI, Django 5.2 discards the context variables that a receiver sets. But each request has its own thread.
    # https://code.djangoproject.com/ticket/36714
    _thread.asgi_request = request if "scope" in kwargs else None


@receiver(request_finished)
def _end_request(**kwargs: Any) -> None:
    if request := _current_request():
        request.ended = True
    journal.refresh()
