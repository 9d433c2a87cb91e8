"""The entries of one cache in one process, and reads without a load function."""

import dataclasses
import itertools
import pickle
import sys
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any

from cachetools import LRUCache

from ..client.errors import KlatchError
from .application import Application
from .checks import Check
from .flight import Flight
from .invalidations import Repeats
from .owners import AGAIN, FAILED, MAX_ROUNDS, Fields, Group, item_of
from .purges import Entry, Purges
from .requests import Request
from .scopes import Name, Scopes
from .values import Data

MAX_TTL = 100 * 365 * 86_400  # seconds; it stands for a value that does not expire
ENTRY_BYTES = 500  # the approximate memory of an entry, without its key, value and scopes
SCOPE_BYTES = 80


@dataclasses.dataclass(slots=True)
class Found:
    value: Any  # the caller's own object
    entry: Entry


def decode(entry: Entry) -> Found | None:
    """Return a new object for an entry, or None if it does not unpickle, as after a release has renamed its class."""
    data = entry.data
    try:
        return Found(data if type(data) is int else pickle.loads(data), entry)
    except Exception:
        return None


def _store(entries: LRUCache, name: Name, entry: Entry, *more: Any) -> None:
    """Store an entry, its size and more under a key. If the entry can never fit, only remove the old one."""
    size = ENTRY_BYTES + sys.getsizeof(name) + sys.getsizeof(entry.data) + SCOPE_BYTES * len(entry.scopes)
    if size <= entries.maxsize:
        entries[name] = (entry, size, *more)
    else:
        entries.pop(name, None)


class Table:
    """The entries of one cache in one process. It is thread-safe."""

    def __init__(self, application: Application, name: str, scopes: Scopes, max_bytes: int, max_ttl: float) -> None:
        self.application = application
        self.scopes = scopes
        self.name = name
        self._max_ttl = max_ttl  # also limits the values from a build with a longer TTL
        self._lock = application.lock
        self._entries: LRUCache[Name, tuple[Entry, int]] = LRUCache(max_bytes, lambda sized: sized[1])
        self.flights: dict[Name, Flight] = {}  # the latest of each key that has one

    def peek(self, request: Request, names: Collection[Name]) -> tuple[dict[Name, Found], dict[Name, Fields]]:
        """Return the values that this process or the owners have, and the owners' items for the other keys.

        Such an item is FAILED, or has the "purges" to which its epoch belongs. Take no lease, and wait for no load.
        """
        check = request.covering_check(self.application)
        found = self.hits(request, names, check) if check else {}
        missing: dict[Name, Fields] = {}
        if check and len(found) == len(names):
            return found, missing

        def ask(names: Iterable[Name], carries: bool = False) -> Check | None:
            keys = {name: self.scopes.of_key(name) for name in names}
            purges = self.application.checks.purges
            items, check = self.application.owners.get(Group(self.name, carries=carries), list(keys.values()))
            self._sort(request, {name: items[key] for name, key in keys.items()}, purges, found, missing)
            return check and request.adopt(self.application, check)

        if not check:
            if absent := [name for name in names if not self.may_have(name)]:
                check = ask(absent, carries=True)
            check = check or request.check(self.application)
            if len(found) + len(missing) == len(names):
                return found, missing
            found |= self.hits(request, [name for name in names if name not in found and name not in missing], check)
        while rest := [name for name in names if name not in found and name not in missing]:
            if check.purges:
                ask(rest)
            else:
                missing |= dict.fromkeys(rest, FAILED)
        return found, missing

    def insist(self, request: Request, found: dict[Name, Found], missing: dict[Name, Fields]) -> None:
        """Complete the result of peek, so that each miss is certain and has an epoch, or raise KlatchError."""
        application = self.application
        for rounds in itertools.count():
            purges = application.checks.purges
            unsure = [name for name, item in missing.items() if "epoch" not in item or item["purges"] is not purges]
            if not unsure:
                return
            if rounds == MAX_ROUNDS:
                raise KlatchError("unavailable", "the cache's nodes keep changing, or are older than this client", 503)
            application.invalidations.retry_now()
            if rounds:  # a node has responded, but does not know this process's position
                application.checks.catch_up()
            while unsure:
                purges = application.checks.purges
                keys = {name: self.scopes.of_key(name) for name in unsure}
                items = application.owners.insist(self.name, list(keys.values()))
                self._sort(request, {name: items[key] for name, key in keys.items()}, purges, found, missing)
                unsure = [name for name, key in keys.items() if items[key] is AGAIN]

    def _sort(
        self,
        request: Request,
        items: Mapping[Name, Fields],
        purges: Purges | None,
        found: dict[Name, Found],
        missing: dict[Name, Fields],
    ) -> None:
        """Add each item of a get to found or to missing, unless it needs another get."""
        for name, item in items.items():
            if item is AGAIN:
                continue
            result = self.open(name, item, purges)
            if result:
                request.add_read(result.entry.scopes)
                if result.entry.purges:
                    self.keep(name, result.entry)
                found[name] = result
                missing.pop(name, None)
            elif item is FAILED or (item["status"] == "hit" and self._is_blocked(name, item)):
                missing[name] = FAILED
            else:
                missing[name] = item | {"purges": purges}

    def invalidate(self, request: Request, scopes: Sequence[str]) -> None:
        carried = None
        try:
            carried = self.application.invalidations.invalidate(scopes, self.scopes.all)
        finally:
            request.check_again(self.application.checks, carried)

    def retry(self, scopes: Sequence[str], repeats: Repeats = ()) -> None:
        """Invalidate scopes in the background."""
        self.application.invalidations.retry(scopes, self.scopes.all, repeats)

    def drop(self, request: Request, names: Collection[Name]) -> None:
        """Remove this process's entries of keys that a request has written, and let no later read join an older load.

        The write of a private value changes no epoch, so nothing else would tell that those are outdated.
        """
        with self._lock:
            for entries in filter(None, (self._entries, self.flights, request.unkept.get(self))):
                for name in names:
                    if name in entries:
                        del entries[name]

    def may_have(self, name: Name) -> bool:
        """Report whether a read of a key needs a check before it can tell a hit from a miss."""
        return name in self._entries

    def entry_of(self, name: Name) -> Entry | None:
        """Return this process's entry of a key, even if it is outdated."""
        with self._lock:
            return self._entries.get(name, [None])[0]

    def scopes_of(self, name: Name) -> tuple[str, str]:
        return self.scopes.all, self.scopes.of_key(name)

    def hits(self, request: Request, names: Iterable[Name], check: Check) -> dict[Name, Found]:
        """Return the values in this process that a request with this check may use."""
        if not check.purges:
            return {}
        with self._lock:
            entries = {name: self._usable(request, name, check) for name in names}
        return {name: found for name, entry in entries.items() if entry and (found := decode(entry))}

    def hit(self, request: Request, name: Name) -> Found | None:
        """Like hits, for one key. It makes the request's check only if this process has an entry to confirm."""
        return self._hit(request, name, request.check(self.application)) if self.may_have(name) else None

    def hit_without_call(self, request: Request, name: Name) -> Found | None:
        """Like hits, for one key, if the request has a check that it may go on using."""
        check = request.covering_check(self.application)
        return self._hit(request, name, check) if check else None

    def _hit(self, request: Request, name: Name, check: Check) -> Found | None:
        if not check.purges:
            return None
        with self._lock:
            entry = self._usable(request, name, check)
        return decode(entry) if entry else None

    def keep(self, name: Name, entry: Entry) -> bool:
        """Keep an entry if it is valid, and report whether it is."""
        with self._lock:
            if not self.application.is_valid(entry):
                return False
            _store(self._entries, name, entry)
            return True

    def keep_for(self, request: Request, check: Check, name: Name, entry: Entry) -> None:
        """Let a request use an entry that is too old for other requests, for as long as it uses this check.

        A request's entries have the same limit in bytes as the table's.
        """
        with self._lock:
            if self not in request.unkept:
                request.unkept[self] = LRUCache(self._entries.maxsize, lambda sized: sized[1])
            _store(request.unkept[self], name, entry, check)

    def item_of(self, name: Name, data: Data, tags: Sequence[str], ttl: float) -> Fields:
        """Return the item with which a fill or a put offers a value to its owner."""
        signed = data if isinstance(data, int) else self.scopes.sign(name, data)
        return item_of(self.scopes.of_key(name), signed, tags, max(0, min(ttl, MAX_TTL)))

    def fill(self, since: Check, entries: Mapping[Name, Entry], wait: bool) -> None:
        """Offer the results of loads to their owners, unless another request has found an outage meanwhile.

        Always wait for the fill of an integer, because another process may count on it next.
        """
        if not entries or self.application.checks.failing:
            return
        fills = {
            entry.scopes[1]: (self.item_of(name, entry.data, entry.scopes[2:], entry.time_left()), entry)
            for name, entry in entries.items()
        }
        wait = wait or any(isinstance(entry.data, int) for entry in entries.values())
        self.application.owners.fill(Group.of(self.name, since), fills, wait)

    def open(self, name: Name, item: Fields, purges: Purges | None) -> Found | None:
        """Return the value in an owner's hit, or None if there is none, its signature is wrong or it does not decode.

        The request that has asked may use it whatever has been purged since, because the get was sent after its check.
        """
        if item["status"] != "hit":
            return None
        data = item["integer"] if "integer" in item else self.scopes.verify(name, item["value"])
        if data is None:
            return None
        scopes = (*self.scopes_of(name), *item.get("tags", ()))
        expires = time.monotonic() + min(item.get("ttlMs", 0) / 1000, self._max_ttl)
        entry = Entry(data, scopes, None if item.get("private") else purges, item.get("epoch", 0), expires)
        return None if self.application.invalidations.have_failed(scopes) else decode(entry)

    def _is_blocked(self, name: Name, hit: Fields) -> bool:
        """Report whether an invalidation of a hit has failed, so that even its owner may have an old value."""
        return self.application.invalidations.have_failed((*self.scopes_of(name), *hit.get("tags", ())))

    # The caller of each method below must hold the lock.

    def _usable(self, request: Request, name: Name, check: Check) -> Entry | None:
        try:
            entry, _ = self._entries[name]
        except KeyError:
            return self._unkept(request, name, check)
        if time.monotonic() >= entry.expires or not self.application.is_valid(entry):
            del self._entries[name]
            return self._unkept(request, name, check)
        self.application.checks.hits[self.name] += 1
        request.add_read(entry.scopes)
        return entry

    def _unkept(self, request: Request, name: Name, check: Check) -> Entry | None:
        if not request.unkept:
            return None
        entry, _, loaded_at = request.unkept.get(self, {}).get(name, (None, 0, None))
        return entry if loaded_at is check and time.monotonic() < entry.expires else None
