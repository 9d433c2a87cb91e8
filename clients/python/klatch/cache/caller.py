"""Reads and writes for a framework that has no load function, and calls get and then set."""

import math
import time
from collections import OrderedDict, deque
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from typing import NamedTuple

from .checks import Check
from .owners import MAX_TAGS, Fields
from .purges import Entry, Purges
from .requests import AFTERMATH, MAX_READ, Request
from .scopes import Name
from .table import MAX_TTL, Found, Table
from .values import Data
from .writes import Write, send

MAX_REMEMBERED = 10_000  # misses, and as many written scopes
FORGOTTEN_INTERVAL = 1.0  # seconds; one stand-in serves the forgotten misses of that time


class Value(NamedTuple):
    """What a key is set to."""

    data: Data
    tags: tuple[str, ...]  # as scopes
    ttl: float


class Miss(NamedTuple):
    request: Request
    item: Fields  # the owner's response, which may be "private", or a hit that does not decode
    expires: float = math.inf
    after: int = 0  # only deletes after the first check with a higher serial number drop its set


class Caller:
    """The use of one cache by one web request, or by a thread outside a request.

    A caller misses a key, loads a row, and sets the key. If somebody changes the row and deletes the key meanwhile, the
    set must not bring the old row back. So the caller remembers its misses, and tells the owner when each happened.
    """

    def __init__(self, table: Table, in_request: bool) -> None:
        self.table = table
        self.in_request = in_request
        # For each page or fragment that Django has missed, whether it may be filled. See django/pages.py.
        self.pages: dict[str, bool] = {}
        self._misses: OrderedDict[Name, Miss] = OrderedDict()
        self._forgotten: deque[Miss] = deque()  # stand-ins for the misses that had no room, the oldest first
        # For each scope that the caller has invalidated or written, a tick from after that.
        self._written: OrderedDict[str, int] = OrderedDict()

    def look_up(self, request: Request, names: Collection[Name], quiet: bool) -> dict[Name, Found]:
        """Return the values that this process or the owners have. Take no lease, and wait for no load.

        If no node responds, a quiet read soon misses. Any other waits for the client's timeout, and raises KlatchError.
        """
        found, missing = self.table.peek(request, names)
        if missing and not quiet:
            self.table.insist(request, found, missing)
        with self.table.application.lock:
            for name in found if self._misses else ():
                self._misses.pop(name, None)
            if missing:
                self.add_misses(request, missing)
        return found

    def add_misses(self, request: Request, items: Mapping[Name, Fields]) -> None:
        # A worker's thread runs one job after another, and yesterday's miss has nothing to do with today's set.
        expires = math.inf if self.in_request else time.monotonic() + AFTERMATH
        # The previous holder of a lock may have deleted the key, and that must not drop the new holder's set.
        checks = request.checks(self.table.application)
        after = checks[-1].serial - 1 if checks and request.has_locked else 0
        with self.table.application.lock:
            misses = {name: Miss(request, self._dated(name, item), expires, after) for name, item in items.items()}
            for miss in _remember(self._misses, misses):
                if not self._oldest_forgotten() or miss.expires > self._forgotten[-1].expires:
                    self._forgotten.append(Miss(miss.request, {}, miss.expires + FORGOTTEN_INTERVAL))

    def _dated(self, name: Name, item: Fields) -> Fields:
        """Give an item the epoch of the request's earlier miss, since a load may have begun then."""
        earlier = self._misses.get(name) if self.in_request else None
        if earlier and "epoch" in earlier.item and "epoch" in item:
            return item | {"epoch": earlier.item["epoch"], "purges": earlier.item["purges"]}
        return item

    def is_private(self, name: Name) -> bool:
        """Report whether the caller's miss of a key was private, as in an outage. No fill may follow it."""
        with self.table.application.lock:
            return name in self._misses and bool(self._misses[name].item.get("private"))

    def take_miss(self, name: Name) -> Miss | None:
        """Return and forget the caller's miss of a key, unless the caller has hit or written the key since."""
        if not self._misses:
            return None
        with self.table.application.lock:
            miss: Miss | None = self._misses.pop(name, None)
        return miss if miss and time.monotonic() < miss.expires else None

    def set(
        self, request: Request, values: Mapping[Name, Value], misses: Mapping[Name, Miss], quiet: bool
    ) -> list[Name]:
        """Write values, and return the keys that their owners have stored. Raise ValueError if one is too large.

        With quiet, only a value that follows none of the misses can cause a KlatchError.
        """
        writes: dict[Hashable, Write] = {}
        refusals = []
        forgotten = self._oldest_forgotten()
        for name, value in values.items():
            miss = misses.get(name) or forgotten
            item = self.table.item_of(name, *value)
            is_too_large = "digest" in item and value.ttl > 0
            if is_too_large:
                refusals.append(refusal_of(name, value))
            group: tuple[str, bool, Request | None, int, Purges | None]
            since = None
            if value.ttl <= 0 or is_too_large:
                item = {"key": item["key"]}
                group = ("delete", quiet and bool(miss), None, 0, None)
            elif miss:
                since = self._since(miss, name, value.tags)
                if self._counts_from_miss(miss, since):
                    item["missed"] = miss.item["epoch"]
                group = ("put", quiet, miss.request, since.serial, miss.item["purges"] if "missed" in item else None)
            else:
                group = ("set", False, None, 0, None)
            if group not in writes:
                op, is_quiet, reader, _, missed_in = group
                read = tuple(reader.read)[:MAX_READ] if reader and missed_in else ()
                writes[group] = Write(op, {}, is_quiet, since, missed_in, read)
            writes[group].items[name] = item
        stored = self._send_all(request, list(writes.values()))
        if refusals:
            raise ValueError(refusals[0])
        return stored

    def send(self, request: Request, write: Write) -> list[Fields]:
        """Run a write, and return its results."""
        try:
            return send(self.table, request, write)
        finally:
            # A set after a miss may be an old load that was dropped. The next one can have the same old parts.
            if write.op != "put" and not write.quiet:
                self._note_written(request, (item["key"] for item in write.items.values()))

    def invalidate(self, request: Request, scopes: Sequence[str]) -> None:
        try:
            self.table.invalidate(request, scopes)
        finally:
            request.remove_read(scopes)
            self._note_written(request, scopes)

    def entry_of(self, name: Name, value: Value, check: Check, miss: Miss | None) -> Entry:
        """Return the entry for a value that was loaded after a miss, and is as new as a check."""
        scopes = self.table.scopes_of(name) + value.tags
        expires = time.monotonic() + min(value.ttl, MAX_TTL)
        overrides = bool(miss and miss.item.get("status") == "hit")
        return Entry(value.data, scopes, check.purges, check.epoch, expires, overrides)

    def written_at(self, name: Name, tags: tuple[str, ...]) -> int:
        """Return when the caller last wrote a key, a tag or the cache. Its own deletes must not drop its loads."""
        with self.table.application.lock:
            if not self._written:
                return 0
            return max(self._written.get(scope, 0) for scope in self.table.scopes_of(name) + tags)

    def _oldest_forgotten(self) -> Miss | None:
        """Return a stand-in for the forgotten misses that still count. Any set may follow one of them."""
        with self.table.application.lock:
            while self._forgotten and time.monotonic() >= self._forgotten[0].expires:
                self._forgotten.popleft()
            return self._forgotten[0] if self._forgotten else None

    def _since(self, miss: Miss, name: Name, tags: tuple[str, ...]) -> Check:
        """Return the check after which somebody's delete drops a set that follows a miss."""
        return miss.request.first_check_after(self.table.application, max(miss.after, self.written_at(name, tags)))

    @staticmethod
    def _counts_from_miss(miss: Miss, since: Check) -> bool:
        """Report whether the owner may disregard the deletes between since and a miss, given what has been read."""
        if "epoch" not in miss.item:
            return False
        if since.purges is not miss.item["purges"]:
            return True
        return miss.item["epoch"] > since.epoch and len(miss.request.read) <= MAX_READ

    def _send_all(self, request: Request, writes: Sequence[Write]) -> list[Name]:
        """Run sets and deletes, and return the stored keys. If one fails, retry the rest as invalidations too."""
        stored = []
        for index, write in enumerate(writes):
            try:
                results = zip(write.items, self.send(request, write), strict=False)
            except BaseException:
                for later in writes[index + 1 :]:
                    keys = [item["key"] for item in later.items.values()]
                    self.table.retry(keys, later.repeats(self.table.application.checks.purges) or ())
                raise
            stored += [name for name, result in results if result["status"] == "stored"]
        return stored

    def _note_written(self, request: Request, scopes: Iterable[str]) -> None:
        application = self.table.application
        with application.lock:
            _remember(self._written, dict.fromkeys(scopes, request.barrier(application.checks)))


def _remember[K, V](memory: OrderedDict[K, V], items: Mapping[K, V]) -> list[V]:
    """Add items, and return the oldest ones that had to make room."""
    for key, value in items.items():
        memory[key] = value
        memory.move_to_end(key)
    return [memory.popitem(last=False)[1] for _ in range(len(memory) - MAX_REMEMBERED)]


def refusal_of(name: Name, value: Value) -> str:
    """Say why the nodes would not take a value. The key is cut short, because its end may be a secret."""
    size = len(value.data) if isinstance(value.data, bytes) else 8
    return (
        f"cannot store the key {str(name)[:32]!r}, whose value has {size:,} bytes and {len(value.tags)} tags; the "
        f"limits are 8 MiB and {MAX_TAGS}. get_or_set with a function keeps a larger value in each process."
    )
