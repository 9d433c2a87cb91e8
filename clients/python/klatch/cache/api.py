"""The public classes."""

import functools
import inspect
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from types import ModuleType
from typing import Any, overload

from ..client import Client
from ..client.options import Options, parse_options, settings_of
from ..client.process import clients_for
from .application import Application
from .arguments import key_maker, signature_of
from .loads import Loaded, Read, enclosing
from .memory import MemoryClient
from .requests import Request
from .scopes import Key, Name, Scopes, check_name, name_of
from .table import Table

Tags = Callable[[Any, Any], Iterable[Key] | None]

DEFAULT_TTL = 600
DEFAULT_MAX_BYTES = 64 << 20


class BaseCaches:
    """The caches of one application. A subclass supplies the client and the secret from its settings."""

    def __init__(self, application: str) -> None:
        check_name("application", application)
        self._name = application
        self._caches: dict[str, Cache] = {}
        self._applications: dict[Client, Application] = {}  # each process has its own client

    def create(
        self, name: str, *, ttl: float = DEFAULT_TTL, tags: Tags | None = None, max_bytes: int = DEFAULT_MAX_BYTES
    ) -> Cache:
        """Return a new cache. Its name must be unique in the application. Raise ValueError for a wrong argument.

        ttl is in seconds. tags(value, key) returns a loaded value's tags, for invalidate_tag.
        max_bytes limits the cache's memory in each process.
        """
        cache = Cache(self, name, ttl, tags, max_bytes)
        if self._caches.setdefault(name, cache) is not cache:
            raise ValueError(f"there already is a cache with the name {name}")
        return cache

    def _get_client(self) -> Client:
        raise NotImplementedError

    def _get_secret(self) -> str | bytes:
        raise NotImplementedError

    def _application(self) -> Application:
        client = self._get_client()
        return self._applications.get(client) or self._applications.setdefault(client, Application(self._name, client))


class Caches(BaseCaches):
    """The caches of one application. All processes that use the same name and secret key share their values.

    Values are pickled, and signed with secret_key. The other arguments are those of klatch.asgi.SessionMiddleware. If
    they have the same values there, the caches share the sessions' connections. A wrong argument raises ValueError.
    """

    def __init__(
        self,
        application: str,
        secret_key: Any,
        *,
        nodes: Sequence[str] | None = None,
        token: str | None = None,
        ca: str | None = None,
        timeout: float | None = None,
        discovery: bool | None = None,
        in_memory: bool = False,
    ) -> None:
        super().__init__(application)
        if not secret_key:
            raise ValueError("secret_key must not be empty")
        self._secret = secret_key if isinstance(secret_key, bytes) else str(secret_key)  # may be Starlette's Secret
        options = {"NODES": nodes, "TOKEN": token, "CA": ca, "TIMEOUT": timeout, "DISCOVERY": discovery}
        given = {key: value for key, value in options.items() if value is not None}
        self._get_client = connect(parse_options(given, {}, str.lower), in_memory)

    def _get_secret(self) -> str | bytes:
        return self._secret


def connect(options: Options, in_memory: bool) -> Callable[[], Client]:
    """Return the function that returns the calling process's client. Raise ValueError for a wrong URL or CA."""
    if in_memory:
        client = MemoryClient(settings_of(options))
        return lambda: client
    clients = clients_for(settings_of(options))
    clients.get()
    return clients.get


class Cache:
    """One named cache, from Caches.create. Threads and tasks can share it.

    A key or a tag is a str, an int, a float, a Decimal, a UUID, a date, a datetime, an Enum, None, or a tuple of those.
    A value is anything that can be pickled, also None, and each caller gets its own object. The methods that begin with
    "a" are for asyncio, and need klatch[asgi].
    """

    def __init__(self, caches: BaseCaches, name: str, ttl: float, tags: Tags | None, max_bytes: int) -> None:
        check_name("the name of a cache", name)
        if not isinstance(ttl, int | float) or not ttl > 0:
            raise ValueError("ttl must be a positive number of seconds")
        if tags is not None and not callable(tags):
            raise ValueError("tags must be a function from a value and its key to a list")
        if not isinstance(max_bytes, int) or max_bytes <= 0:
            raise ValueError("max_bytes must be a positive integer")
        self._caches = caches
        self._name = name
        self._ttl = ttl
        self._tags = tags
        self._max_bytes = max_bytes
        self._scopes = Scopes(caches._name, name, caches._get_secret)
        self._tables: dict[Application, Table] = {}
        self._decorated: Callable[..., Any] | None = None  # the function that cached() has wrapped

    def get[K: Key, V](self, key: K, load: Callable[[K], V]) -> V:
        """Return a key's value. On a miss, one caller in the cluster runs load(key), and the others wait for it.

        If load raises an exception, nothing is cached, and this process's callers that share that load get the
        exception too. If klatch is unavailable, get runs load, and keeps nothing.
        """

        def load_one(_: list[Name]) -> list[Loaded]:
            return [self._loaded(key, load(key))]

        name = name_of(key)
        table = self._table()
        request = Request.of_caller()
        found = table.hit_without_call(request, name)
        return found.value if found else Read(table, request, load_one).run([name])[name]

    def get_many[K: Key, V](self, keys: Iterable[K], load: Callable[[list[K]], Mapping[K, V]]) -> dict[K, V | None]:
        """Like get, for many keys. load gets the missing keys, and returns a dict. A key that it omits has None."""
        names = _names_of(keys)
        values = self._read_many(names, load)
        return {key: values[name] for key, name in names.items()}

    def invalidate(self, *keys: Key) -> None:
        """Remove values on all servers. Call it after the change of the data has been committed.

        If it raises KlatchError, this process uses none of the old values, and retries in the background.
        """
        self._invalidate([self._scopes.of_key(name_of(key)) for key in keys])

    def invalidate_tag(self, *tags: Key) -> None:
        """Like invalidate, for all values that have one of the tags."""
        self._invalidate(self._scopes.of_tags(tags))

    def invalidate_all(self) -> None:
        """Like invalidate, for all values of this cache."""
        self._invalidate([self._scopes.all])

    async def aget[K: Key, V](self, key: K, load: Callable[[K], Awaitable[V]]) -> V:
        if found := self._table().hit_without_call(Request.of_caller(), name_of(key)):  # spares a hit the greenlet
            return found.value
        return await _on_loop(self.get, key, _awaiting(load))

    async def aget_many[K: Key, V](
        self, keys: Iterable[K], load: Callable[[list[K]], Awaitable[Mapping[K, V]]]
    ) -> dict[K, V | None]:
        names = _names_of(keys)
        table = self._table()
        request = Request.of_caller()
        check = request.covering_check(table.application)
        found = table.hits(request, names.values(), check) if check else {}
        values = {name: hit.value for name, hit in found.items()}
        if missing := {key: name for key, name in names.items() if name not in found}:
            values |= await _on_loop(self._read_many, missing, _awaiting(load))
        return {key: values[name] for key, name in names.items()}

    async def ainvalidate(self, *keys: Key) -> None:
        await self._ainvalidate([self._scopes.of_key(name_of(key)) for key in keys])

    async def ainvalidate_tag(self, *tags: Key) -> None:
        await self._ainvalidate(self._scopes.of_tags(tags))

    async def ainvalidate_all(self) -> None:
        await self._ainvalidate([self._scopes.all])

    @overload
    def cached[F: Callable[..., Any]](self, function: F, *, key: Callable[..., Key] | None = None) -> F: ...

    @overload
    def cached[F: Callable[..., Any]](self, *, key: Callable[..., Key]) -> Callable[[F], F]: ...

    def cached(self, function: Any = None, *, key: Callable[..., Key] | None = None) -> Any:
        """Decorate a function, async or not, so that it becomes this cache's load.

        The key is the function's argument. With several parameters or none, it is the tuple of all arguments, defaults
        included. With @cached(key=...), it is what that function returns for the same arguments. A method needs one,
        and so does a function that takes a database session, because neither object can be part of a key.

        Raise ValueError if the cache already has another function, whose results would have the same keys.
        """
        if key is not None and not callable(key):
            raise ValueError("key must be a function from the decorated function's arguments to a key")
        if function is None:
            return functools.partial(self.cached, key=key)
        if self._decorated not in (None, function):  # names would not do: two closures or lambdas can have the same
            raise ValueError(f"the cache {self._name} already has the results of {self._decorated!r}; create another")
        self._decorated = function
        signature = signature_of(function)
        key_of = key_maker(signature, key)

        def wrapper(*args: Any, **kwargs: Any) -> Any:
            return self.get(key_of(*args, **kwargs), lambda _: function(*args, **kwargs))

        async def async_wrapper(*args: Any, **kwargs: Any) -> Any:
            return await self.aget(key_of(*args, **kwargs), lambda _: function(*args, **kwargs))

        decorated = functools.wraps(function)(async_wrapper if inspect.iscoroutinefunction(function) else wrapper)
        decorated.__signature__ = signature
        return decorated

    def _table(self) -> Table:
        """Return this process's entries."""
        application = self._caches._application()
        if application not in self._tables:
            self._tables.setdefault(
                application, Table(application, self._name, self._scopes, self._max_bytes, self._ttl)
            )
        return self._tables[application]

    def _invalidate(self, scopes: Sequence[str]) -> None:
        self._table().invalidate(Request.of_caller(), scopes)

    async def _ainvalidate(self, scopes: Sequence[str]) -> None:
        application = self._table().application
        if not application.invalidations.is_busy:
            await _on_loop(self._invalidate, scopes)
            return
        carried = None
        try:
            carried = await application.invalidations.invalidate_in_turn(scopes, self._scopes.all)
        finally:
            if request := Request.running():
                request.check_again(application.checks, carried)

    def _read_many(self, names: Mapping[Key, Name], load: Callable[[Any], Any]) -> dict[Name, Any]:
        key_of = {name: key for key, name in names.items()}

        def load_many(missing: list[Name]) -> list[Loaded]:
            result = load([key_of[name] for name in missing])
            if not isinstance(result, Mapping):
                raise TypeError("the load function of get_many must return a dict from keys to values")
            values = {name_of(key): value for key, value in result.items()}
            return [self._loaded(key_of[name], values.get(name)) for name in missing]

        return Read(self._table(), Request.of_caller(), load_many).run(key_of)

    def _loaded(self, key: Key, value: Any) -> Loaded:
        if _sets_cookie(value):
            raise TypeError("cannot cache a response that sets a cookie, because other visitors would get that cookie")
        return Loaded(value, self._scopes.of_tags(self._tags(value, key)) if self._tags else (), self._ttl)


def _sets_cookie(value: Any) -> bool:
    """Report whether a value is a response of Starlette, Flask or Django, and has a cookie."""
    if not hasattr(type(value), "set_cookie"):
        return False
    return "Set-Cookie" in getattr(value, "headers", ()) or bool(getattr(value, "cookies", None))


def _names_of[K: Key](keys: Iterable[K]) -> dict[K, Name]:
    if isinstance(keys, str):
        raise TypeError("get_many needs a list of keys, and not one string")
    return {key: name_of(key) for key in keys}


@functools.cache
def _greenlets() -> ModuleType:
    from ..client import greenlets  # only the extra "asgi" installs its dependencies

    return greenlets


def _on_loop[V](function: Callable[..., V], *args: Any) -> Awaitable[V]:
    """Run synchronous code without blocking the event loop. A cancellation raises GreenletExit where the code waits."""
    return _greenlets().run_cancelable(functools.partial(function, *args))


def _awaiting[V](load: Callable[[Any], Awaitable[V]]) -> Callable[[Any], V]:
    """Return the form of an async load function that code under _on_loop can call."""

    async def in_task(loads: Any, argument: Any) -> V:
        outer = enclosing.get()
        enclosing.set(loads)
        try:
            return await load(argument)
        finally:
            enclosing.set(outer)

    return lambda argument: _greenlets().await_in_task(functools.partial(in_task, enclosing.get()), argument)
