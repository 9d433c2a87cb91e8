"""The entries of one cache in one process, and the rules for reading them."""

import base64
import pickle
import sys
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, NamedTuple

from cachetools import LRUCache

from .application import Application
from .checks import Check
from .flight import Flight
from .owners import Fields, item_of
from .purges import Entry, Purges
from .requests import Request
from .scopes import Name, Scopes
from .values import Data, encode
from .waiting import run_in_background, sleep, wait_for

MAX_TTL = 28 * 86_400  # seconds; the nodes forget invalidations soon after that
POLL_INTERVAL = 0.1  # the least time between two gets that find all of their keys pending
ENTRY_BYTES = 500  # the approximate memory of an entry, without its key, value and scopes
SCOPE_BYTES = 80


class Found(NamedTuple):
    value: Any  # the caller's own object
    entry: Entry


class Loaded(NamedTuple):
    value: Any
    tags: tuple[str, ...]  # as scopes
    ttl: float


Loader = Callable[[list[Name]], list[Loaded]]  # returns a result for each key, in order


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
        self._name = name
        self._max_ttl = max_ttl  # also limits the values from a build with a longer TTL
        self._lock = application.lock
        self._entries: LRUCache[Name, tuple[Entry, int]] = LRUCache(max_bytes, lambda sized: sized[1])
        self._flights: dict[Name, Flight] = {}  # the latest of each key that has one

    def read(
        self, request: Request, names: Collection[Name], load: Loader, since: Check | None = None
    ) -> dict[Name, Found]:
        """Return the value of each key: from this process, from another request's load, from the owner, or loaded.

        A load counts as no newer than the check since, by default the request's first.
        """
        check = request.check(self.application)
        since = since or request.checks(self.application)[0]
        found = self.hits(request, names, check)
        first_round = True
        private: set[Name] = set()  # the keys for which this request must send its own get
        while len(found) < len(names):
            own: list[Flight] = []
            joined: list[tuple[Flight, Future[None]]] = []
            try:
                with self._lock:
                    for name in names:
                        if name in found:
                            continue
                        flight = self._flights.get(name)
                        if flight and name not in private and self._is_worth_joining(flight, check, since, first_round):
                            joined.append((flight, flight.join(since)))
                        else:
                            own.append(Flight(name, self.scopes_of(name), since, flight))
                            self._flights[name] = own[-1]
                # The request's own flights come first, or two requests could wait for each other.
                found |= self._fly(own, check, since, load)
            finally:
                for flight in own:
                    self._end(flight)
            for flight in own:
                if check.purges and not flight.is_private and not self.application.is_valid(flight.entry):
                    self.keep_for(request, check, flight.name, flight.entry)
            for flight, woken in joined:
                wait_for(woken, max(flight.time_left(), 0))
                if result := self._result_of(flight, check):
                    found[flight.name] = result
                elif flight.is_private and not flight.entry and not flight.failure:
                    private.add(flight.name)
                elif flight.failure and flight.satisfies(check):
                    error, traceback = flight.failure
                    raise error.with_traceback(traceback)  # or the traceback would grow with each waiter
            found |= self.hits(request, [name for name in names if name not in found], check)
            first_round = False
        return found

    def peek(self, names: list[Name]) -> tuple[dict[Name, Found], dict[Name, Fields]]:
        """Return the owners' values, and their items for the other keys. Take no lease, and wait for no load."""
        found = {}
        missing = {}
        while names:
            header, purges = self.header(None)
            items = self.application.owners.get(header, [self.scopes.of_key(name) for name in names], False)
            hits = any(item["status"] == "hit" for item in items)
            for name, item in zip(names, items, strict=True):
                if result := self._open(name, item, purges):
                    self.keep(name, result.entry)
                    found[name] = result
                    missing.pop(name, None)
                else:
                    missing[name] = {"failed": item.get("failed"), "private": item.get("private")}
            # If the response has values, a pending one may not have fit into it. Otherwise, it is still being loaded.
            names = [name for name, item in zip(names, items, strict=True) if hits and item["status"] == "pending"]
        return found, missing

    def invalidate(self, scopes: Sequence[str]) -> None:
        self.application.invalidations.invalidate(scopes, self.scopes.all)

    def retry(self, scopes: Sequence[str]) -> None:
        """Invalidate scopes in the background."""
        self.application.invalidations.retry(scopes, self.scopes.all)

    def drop(self, request: Request, names: Iterable[Name]) -> None:
        """Remove this process's entries of keys that a request has written, and let no later read join an older load.

        The write of a private value changes no epoch, so nothing else would tell that those are outdated.
        """
        with self._lock:
            for name in names:
                self._entries.pop(name, None)
                self._flights.pop(name, None)
                request.unkept.get(self, {}).pop(name, None)

    def entry_of(self, name: Name) -> Entry | None:
        """Return this process's entry of a key, even if it is outdated."""
        with self._lock:
            return self._entries.get(name, [None])[0]

    def scopes_of(self, name: Name) -> tuple[str, str]:
        return self.scopes.all, self.scopes.of_key(name)

    def hits(self, request: Request, names: Iterable[Name], check: Check) -> dict[Name, Found]:
        """Return the values in this process that a request with this check may use."""
        return {name: found for name in names if (found := self.hit(request, name, check))}

    def hit(self, request: Request, name: Name, check: Check) -> Found | None:
        """Like hits, for one key."""
        if not check.purges:
            return None
        entry = self._kept(name) or self._unkept(request, name, check)
        return decode(entry) if entry else None

    def hit_without_call(self, request: Request, name: Name) -> Found | None:
        """Like hit, if the request has a check that it may go on using."""
        check = request.covering_check(self.application)
        return self.hit(request, name, check) if check else None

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

    def header(self, since: Check | None) -> tuple[Fields, Purges | None]:
        """Return the fields that a get, a fill and a put share, and the Purges that can judge the response's epochs.

        The fields lack "since" if that check has failed, or was made with another store. Owners then keep no value.
        """
        header: Fields = {"cache": self._name}
        with self._lock:
            if purges := self.application.checks.purges:
                header |= {"source": purges.source, "epoch": purges.epoch}
        if purges and since and since.purges is purges:
            header["since"] = since.epoch
        return header, purges

    def item_of(self, name: Name, data: Data, tags: Sequence[str], ttl: float) -> Fields:
        """Return the item with which a fill or a put offers a value to its owner."""
        signed = data if isinstance(data, int) else self.scopes.sign(name, data)
        return item_of(self.scopes.of_key(name), signed, tags, max(0, min(ttl, MAX_TTL)))

    def fill(self, since: Check, entries: Mapping[Name, Entry]) -> None:
        """Offer the results of loads to their owners, unless another request has found an outage meanwhile."""
        if self.application.checks.failing:
            return
        items = (self.item_of(name, entry.data, entry.scopes[2:], entry.time_left()) for name, entry in entries.items())
        self._fill(since, items)

    def _open(self, name: Name, item: Fields, purges: Purges | None) -> Found | None:
        """Return the value in an owner's hit, or None if there is none, its signature is wrong or it does not decode.

        The request that has asked may use it whatever has been purged since, because the get was sent after its check.
        """
        if item["status"] != "hit":
            return None
        data = item["integer"] if "integer" in item else self.scopes.verify(name, base64.b64decode(item["value"]))
        if data is None:
            return None
        scopes = (*self.scopes_of(name), *item.get("tags", ()))
        expires = time.monotonic() + min(item.get("ttlMs", 0) / 1000, self._max_ttl)
        entry = Entry(data, scopes, None if item.get("private") else purges, item.get("epoch", 0), expires)
        return None if self.application.is_blocked(entry) else decode(entry)

    def _kept(self, name: Name) -> Entry | None:
        with self._lock:
            try:
                entry, _ = self._entries[name]
            except KeyError:
                return None
            if time.monotonic() >= entry.expires or not self.application.is_valid(entry):
                del self._entries[name]
                return None
            self.application.checks.hits[self._name] += 1
            return entry

    def _unkept(self, request: Request, name: Name, check: Check) -> Entry | None:
        with self._lock:
            entry, _, loaded_at = request.unkept.get(self, {}).get(name, (None, 0, None))
        return entry if loaded_at is check and time.monotonic() < entry.expires else None

    def _is_worth_joining(self, flight: Flight, check: Check, since: Check, first_round: bool) -> bool:
        """Decide whether a request waits for another one's flight.

        A flight that began before an invalidation may deliver a result that the request cannot accept. The request
        takes that risk only once, and not if it knows of the invalidation and could load a value that is worth keeping.
        """

        def could_be_kept(since: Check) -> bool:
            return self.application.is_valid(Entry(b"", flight.scopes, since.purges, since.epoch, 0))

        if flight.time_left() <= 0:
            return False
        if flight.satisfies(check):
            return True
        return first_round and (could_be_kept(flight.since) or not could_be_kept(since))

    def _result_of(self, flight: Flight, check: Check) -> Found | None:
        """Return the result of another request's flight, if a request with this check may use it."""
        entry = flight.entry
        if entry and (flight.satisfies(check) or (check.purges and self.application.is_valid(entry))):
            with self._lock:
                self.application.checks.hits[self._name] += 1
            return decode(entry)
        return None

    def _fly(self, flights: list[Flight], check: Check, since: Check, load: Loader) -> dict[Name, Found]:
        """End each of the flights, with the owner's value or with a load."""
        if not check.purges:
            return self._load(flights, since, load)
        found = {}
        # A first get of several keys must not wait for one of them, while other processes wait for the rest.
        wait = len(flights) == 1
        while flights:
            began = time.monotonic()
            header, purges = self.header(since)
            items = self.application.owners.get(header, [flight.scopes[1] for flight in flights], wait)
            pending = []
            missing = []
            for flight, item in zip(flights, items, strict=True):
                result = self._open(flight.name, item, purges)
                flight.is_private = bool(item.get("private"))
                flight.has_owner = not item.get("failed")
                if result:
                    found[flight.name] = result
                    self._end(flight, None if flight.is_private else result.entry)
                elif item["status"] == "pending":
                    pending.append(flight)
                else:
                    missing.append(flight)
            found |= self._load(missing, since, load)
            if wait and len(pending) == len(flights):
                sleep(max(began + POLL_INTERVAL - time.monotonic(), 0))
            flights = pending
            wait = True
        return found

    def _load(self, flights: list[Flight], since: Check, load: Loader) -> dict[Name, Found]:
        """Run the load function, end the flights, and report the results to the owners."""
        if not flights:
            return {}
        found = {}
        leased = [flight for flight in flights if flight.has_owner]
        releases = ({"key": flight.scopes[1]} for flight in leased)  # a fill without a value ends its lease
        try:
            results = load([flight.name for flight in flights])
            for flight, (value, tags, ttl) in zip(flights, results, strict=True):
                expires = time.monotonic() + min(ttl, MAX_TTL)
                purges = None if flight.is_private else since.purges
                entry = Entry(encode(value), flight.scopes + tags, purges, since.epoch, expires)
                found[flight.name] = Found(value, entry)
        except Exception as error:
            for flight in flights:
                flight.failure = (error, error.__traceback__)
                self._end(flight)
            self._fill(since, releases)
            raise
        except BaseException:  # a canceled caller must not wait for a call, and its waiters try again
            run_in_background(self._fill, since, releases)
            raise
        entries = {flight.name: found[flight.name].entry for flight in leased}
        # A request that gets an integer may increment it next, so the owner must have it before any waiter does.
        has_integer = any(isinstance(entry.data, int) for entry in entries.values())
        if has_integer:
            self.fill(since, entries)
        for flight in flights:
            self._end(flight, found[flight.name].entry)
        if not has_integer:
            self.fill(since, entries)
        return found

    def _fill(self, since: Check, items: Iterable[Fields]) -> None:
        header, _ = self.header(since)
        if "since" in header:
            self.application.owners.fill(header, items)

    def _end(self, flight: Flight, entry: Entry | None = None) -> None:
        """End a flight, with its result if it has one. Ending it again does no harm."""
        with self._lock:
            if self._flights.get(flight.name) is flight:
                del self._flights[flight.name]
            if entry:
                flight.entry = entry
                if self.keep(flight.name, entry) and (successor := self._flights.get(flight.name)):
                    successor.wake()  # the requests that have given up on this flight can use its value after all
            flight.wake()
