"""The rules for a framework that calls get and then put, as in "Puts" of docs/reference/clients.md."""

import time
from collections.abc import Collection, Sequence
from typing import NamedTuple

from cachetools import LRUCache

from ..client.errors import KlatchError
from .checks import Check
from .owners import batches_of
from .purges import Entry
from .requests import Request
from .scopes import Name
from .table import MAX_TTL, Found, Table

MAX_MISSES = 10_000  # the put that follows a forgotten miss costs an invalidation


class Miss(NamedTuple):
    request: Request
    unreadable: bool  # whether the owner has a value that this build cannot decode


class Put(NamedTuple):
    """A value that is ready to be sent. A transaction holds it back until the commit."""

    name: Name
    entry: Entry
    since: Check  # the value is dropped if somebody else has purged it after this check
    miss: Miss | None  # the miss that the put follows, if any
    is_fill: bool  # whether the value counts as the result of a load; any other put invalidates its key

    @property
    def key(self) -> str:
        return self.entry.scopes[1]


class Ledger:
    """What one web request has missed and written in one cache. That decides what its puts mean.

    Outside a request, a thread has one ledger for good. Its miss may be from an earlier job, and its put may be a
    change of the data. So such a put always invalidates, but its value is still dropped if it may be outdated.
    """

    def __init__(self, table: Table, in_request: bool) -> None:
        self.table = table
        self.has_missed = False  # whether the request has missed any key; always False outside a request
        self._in_request = in_request
        self._misses: LRUCache[Name, Miss] = LRUCache(MAX_MISSES)
        # For each scope that the request has invalidated or put, the number of checks that it had made by then.
        self._written: dict[str, int] = {}

    def hit(self, request: Request, name: Name) -> Found | None:
        """Return a key's value if look_up would find it without a call."""
        found = self.table.hit_without_call(request, name)
        if found:
            self.forget_misses([name])
        return found

    def look_up(self, request: Request, names: Collection[Name], record: bool = True) -> dict[Name, Found]:
        """Return the values that this process or the owners have. Take no lease, and wait for no load.

        With record, the next put of a missing key counts as following a miss.
        """
        check = request.check(self.table.application)
        found = self.table.hits(request, names, check)
        unreadable: set[Name] = set()
        if len(found) < len(names) and check.purges:
            shared, unreadable = self.table.peek([name for name in names if name not in found])
            found |= shared
        if record and (self._misses or len(found) < len(names)):
            with self.table.application.lock:
                for name in names:
                    if name in found:
                        self._misses.pop(name, None)
                    else:
                        self._misses[name] = Miss(request, name in unreadable)
                        self.has_missed = self._in_request
        return found

    def forget_misses(self, names: Collection[Name] | None) -> None:
        """Make the next put of these keys, or of all keys, a change of the data. Call it when they are invalidated."""
        if not self._misses:
            return
        with self.table.application.lock:
            for name in list(self._misses) if names is None else names:
                self._misses.pop(name, None)

    def only_renews(self, name: Name, data: bytes, tags: tuple[str, ...], ttl: float) -> bool:
        """Report whether a put would change nothing in this process's entry, except that it expires later."""
        entry = self.table.entry_of(name)
        if not entry or any(scope in self._written for scope in entry.scopes):  # a write may have outdated the entry
            return False
        return (entry.data, entry.scopes[2:]) == (data, tags) and entry.expires <= time.monotonic() + ttl

    def prepare(
        self, request: Request, name: Name, data: bytes, tags: tuple[str, ...], ttl: float, is_load: bool = False
    ) -> Put:
        """Return the put of a pickle. is_load says that it follows a miss, even if that was a miss of another key."""
        application = self.table.application
        with application.lock:
            miss = self._misses.pop(name, Miss(request, False) if is_load else None)
        scopes = self.table.scopes_of(name) + tags
        # A loaded value may be built from anything that the request has read, so its first check counts. Any other
        # value must survive the request's own purges, so the check after the last of those counts.
        index = 0 if miss else max(self._written.get(scope, 0) for scope in scopes)
        request = miss.request if miss else request
        checks = request.checks(application)
        if index >= len(checks):
            request.check(application)
        since = checks[min(index, len(checks) - 1)]
        entry = Entry(data, scopes, since.purges, since.epoch, time.monotonic() + min(ttl, MAX_TTL))
        return Put(name, entry, since, miss, is_fill=bool(miss) and self._in_request)

    def put(self, request: Request, puts: Sequence[Put]) -> None:
        """Send puts. If that fails, retry them as invalidations, and raise KlatchError unless all follow misses."""
        groups: dict[tuple[int, bool], list[Put]] = {}
        for put in puts:
            if put.is_fill and put.miss.unreadable:
                self.table.keep(put.name, put.entry)  # replacing the other build's value would make it do the same
            elif put.miss and not put.since.purges and (put.is_fill or self.table.application.checks.failing):
                self._retry([put])  # an outage has caused the miss, and the caller must not wait for a call
            elif put.is_fill and self._is_outdated_by_own_write(put.entry):
                # The owner would drop it. But the request should read what it has put.
                self.table.keep_for(request, request.checks(self.table.application)[-1], put.name, put.entry)
            else:
                groups.setdefault((put.since.serial, put.is_fill), []).append(put)
        try:
            for group in groups.values():
                self._send(group)
        except BaseException as error:
            self._retry(puts)
            if not isinstance(error, KlatchError) or not all(put.miss for put in puts):
                raise
        finally:
            self._note_written(request, [put.key for put in puts])

    def invalidate(self, request: Request, scopes: Sequence[str]) -> None:
        try:
            self.table.invalidate(scopes)
        finally:
            self._note_written(request, scopes)

    def _send(self, puts: list[Put]) -> None:
        """Send puts that have the same since and is_fill, and keep the values that the owners accept."""
        application = self.table.application
        by_key = {put.key: put for put in puts}
        for batch in batches_of(self.table.item_of(put.name, put.entry) for put in by_key.values()):
            header, purges = self.table.header(puts[0].since)
            response = application.send("put", header | {"items": batch, "afterMiss": puts[0].is_fill})
            epochs = [result.get("epoch") for result in response.get("items", ())]
            if "since" not in header or epochs != [header["since"]] * len(batch):  # a key may have been invalidated
                application.checks.expire()
            for item, epoch in zip(batch, epochs, strict=False):
                name, entry, *_ = by_key[item["key"]]
                # A later epoch vouches only for the tags that the node has seen. There may be too many to send.
                if epoch is not None and ("tags" in item or epoch == entry.epoch):
                    self.table.keep(name, Entry(entry.data, entry.scopes, purges, epoch, entry.expires))

    def _is_outdated_by_own_write(self, entry: Entry) -> bool:
        return any(scope in self._written for scope in entry.scopes) and not self.table.application.is_valid(entry)

    def _retry(self, puts: Sequence[Put]) -> None:
        self.table.retry([put.key for put in puts])

    def _note_written(self, request: Request, scopes: Sequence[str]) -> None:
        if self._in_request:
            self._written |= dict.fromkeys(scopes, len(request.checks(self.table.application)))
