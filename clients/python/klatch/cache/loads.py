"""Reads with a load function, which run each load once for the cluster."""

import time
from collections.abc import Callable, Collection, Iterable
from concurrent.futures import Future
from contextvars import ContextVar
from typing import Any, NamedTuple

from .checks import Check
from .flight import Flight
from .owners import AGAIN, Fields, Group
from .purges import Entry, Purges
from .requests import Request
from .scopes import Name
from .table import MAX_TTL, Found, Table, decode
from .values import encode
from .waiting import sleep, wait_for

POLL_INTERVAL = 0.1  # the least time between two gets that find all of their keys pending

# The keys of each load function that the running code is part of. A set is emptied when its function ends.
enclosing: ContextVar[tuple[tuple[Table, set[Name]], ...]] = ContextVar("klatch_cache_loads", default=())


class Loaded(NamedTuple):
    value: Any
    tags: tuple[str, ...]  # as scopes
    ttl: float


Loader = Callable[[list[Name]], list[Loaded]]  # returns a result for each key, in order


class Answer(NamedTuple):
    items: dict[str, Fields]  # the owners', by the scope of the key
    purges: Purges | None  # those that can judge the items' epochs


class Read:
    """One read. Its loads count as no newer than the request's first check with a serial number above after."""

    _check: Check  # which covers the read
    _since: Check  # which dates its loads

    def __init__(self, table: Table, request: Request, load: Loader, after: int = 0) -> None:
        self._table = table
        self._application = table.application
        self._request = request
        self._loader = load
        self._after = after
        self._values: dict[Name, Any] = {}

    def run(self, names: Collection[Name]) -> dict[Name, Any]:
        """Return the value of each key: from this process, from another request's load, from the owner, or loaded."""
        # A load function that reaches its own key must not wait for itself.
        for table, loading in enclosing.get():
            if table is self._table and (own := [name for name in self._rest(names) if name in loading]):
                self._values |= {name: result.value for name, result in zip(own, self._loader(own), strict=True)}
        if not self._request.covering_check(self._application):
            self._read_absent(self._rest(names))
        if rest := self._rest(names):
            self._check = self._request.check(self._application)
            rest = self._take_hits(rest)
        if rest:
            self._since = self._request.first_check_after(self._application, self._after)
            self._read_missing(rest)
        return self._values

    def _rest(self, names: Iterable[Name]) -> list[Name]:
        return [name for name in names if name not in self._values]

    def _take(self, name: Name, value: Any, entry: Entry) -> None:
        self._values[name] = value
        self._request.add_read(entry.scopes)

    def _take_hits(self, names: list[Name]) -> list[Name]:
        """Read the keys that this process has, and return the others."""
        for name, found in self._table.hits(self._request, names, self._check).items():
            self._values[name] = found.value
        return self._rest(names)

    def _read_absent(self, names: list[Name]) -> None:
        """Read keys with a get that carries the request's check. Do nothing if the process may have one of them."""
        table = self._table
        application = self._application
        since = self._request.known_check_after(application, self._after)
        flights: list[Flight] = []
        try:
            with application.lock:
                guess = application.checks.guess()
                if not guess or not names or any(table.may_have(name) or name in table.flights for name in names):
                    return
                flights = [Flight(name, table.scopes_of(name), since or guess, None) for name in names]
                table.flights |= {flight.name: flight for flight in flights}
            group = Group.of(table.name, since, carries=True, since_check=not since)
            items, check = application.owners.get(group, [flight.scopes[1] for flight in flights])
            self._check = self._request.adopt(application, check) if check else self._request.check(application)
            self._since = since or self._request.first_check_after(application, self._after)
            for flight in flights:
                flight.since = self._since
            self._fly(flights, Answer(items, guess.purges))
        finally:
            self._abandon(flights)

    def _read_missing(self, names: list[Name]) -> None:
        table = self._table
        first_round = True
        private: set[Name] = set()  # the keys for which this request must send its own get
        while names:
            own: list[Flight] = []
            joined: list[tuple[Flight, Future[None]]] = []
            try:
                with self._application.lock:
                    for name in names:
                        flight = table.flights.get(name)
                        if flight and name not in private and self._is_worth_joining(flight, first_round):
                            joined.append((flight, flight.join(self._since)))
                        else:
                            own.append(Flight(name, table.scopes_of(name), self._since, flight))
                            table.flights[name] = own[-1]
                # The request's own flights come first, or two requests could wait for each other.
                self._fly(own)
            finally:
                self._abandon(own)
            for flight, woken in joined:
                wait_for(woken, max(flight.time_left(), 0))
                if result := self._result_of(flight):
                    self._take(flight.name, result.value, result.entry)
                elif flight.is_private and not flight.entry and not flight.failure:
                    private.add(flight.name)
                elif flight.failure and flight.satisfies(self._check):
                    error, traceback = flight.failure
                    raise error.with_traceback(traceback)  # or the traceback would grow with each waiter
            names = self._take_hits(self._rest(names))
            first_round = False

    def _is_worth_joining(self, flight: Flight, first_round: bool) -> bool:
        """Decide whether the request waits for another one's flight.

        A flight that began before an invalidation may deliver a result that the request cannot accept. The request
        takes that risk only once, and not if it knows of the invalidation and could load a value that is worth keeping.
        """

        def could_be_kept(since: Check) -> bool:
            return self._application.is_valid(Entry(b"", flight.scopes, since.purges, since.epoch, 0))

        if flight.time_left() <= 0:
            return False
        if flight.satisfies(self._check):
            return True
        return first_round and (could_be_kept(flight.since) or not could_be_kept(self._since))

    def _result_of(self, flight: Flight) -> Found | None:
        """Return the result of another request's flight, if this request may use it."""
        entry = flight.entry
        if entry and (flight.satisfies(self._check) or (self._check.purges and self._application.is_valid(entry))):
            with self._application.lock:
                self._application.checks.hits[self._table.name] += 1
            return decode(entry)
        return None

    def _fly(self, flights: list[Flight], first: Answer | None = None) -> None:
        """End each of the flights, with the owner's value or with a load. first is the answer to a first get."""
        if not self._check.purges:
            self._load(flights)
            return
        pending = flights
        wait = False  # a first get must not wait for one key, while other processes wait for the rest
        while pending:
            began = time.monotonic()
            answer = first or self._get(pending, wait)
            asked = pending
            pending = self._serve(asked, answer)
            if wait and len(pending) == len(asked):
                sleep(max(began + POLL_INTERVAL - time.monotonic(), 0))
            first = None
            wait = any(answer.items[flight.scopes[1]] is not AGAIN for flight in pending)
        for flight in flights:
            if flight.entry and not flight.is_private and not self._application.is_valid(flight.entry):
                self._table.keep_for(self._request, self._check, flight.name, flight.entry)

    def _get(self, flights: list[Flight], wait: bool) -> Answer:
        purges = self._application.checks.purges
        keys = [flight.scopes[1] for flight in flights]
        return Answer(self._application.owners.get(Group.of(self._table.name, self._since), keys, wait).items, purges)

    def _serve(self, flights: list[Flight], answer: Answer) -> list[Flight]:
        """Take the owners' hits, run the loads that they ask for, and return the flights that need another get."""
        pending = []
        missing = []
        for flight in flights:
            item = answer.items[flight.scopes[1]]
            result = self._table.open(flight.name, item, answer.purges)
            flight.is_private = bool(item.get("private"))
            flight.may_fill = not flight.is_private
            flight.overrides = item["status"] == "hit"
            if result:
                self._take(flight.name, result.value, result.entry)
                self._end(flight, None if flight.is_private else result.entry)
            elif item is AGAIN or item["status"] == "pending":
                pending.append(flight)
            else:
                missing.append(flight)
        self._load(missing)
        return pending

    def _load(self, flights: list[Flight]) -> None:
        """Run the load function, report the results to the owners, and end the flights."""
        if not flights:
            return
        since = self._since
        entries = {}
        shared = [flight for flight in flights if flight.may_fill]
        try:
            results = self._call_loader([flight.name for flight in flights])
            for flight, (value, tags, ttl) in zip(flights, results, strict=True):
                expires = time.monotonic() + min(ttl, MAX_TTL)
                purges = since.purges if flight.may_fill else None
                scopes = flight.scopes + tags
                entries[flight.name] = Entry(encode(value), scopes, purges, since.epoch, expires, flight.overrides)
                self._take(flight.name, value, entries[flight.name])
        except BaseException as error:
            self._application.owners.release(Group.of(self._table.name, since), [flight.scopes[1] for flight in shared])
            if isinstance(error, Exception):  # the waiters of a canceled caller try again
                for flight in flights:
                    flight.failure = (error, error.__traceback__)
            raise
        # The fill comes first, so that a waiter's next write of the key follows it.
        self._table.fill(since, {flight.name: entries[flight.name] for flight in shared}, self._request.is_call)
        for flight in flights:
            self._end(flight, entries[flight.name])

    def _call_loader(self, names: list[Name]) -> list[Loaded]:
        outer = enclosing.get()
        loading = set(names)
        try:
            enclosing.set((*outer, (self._table, loading)))
            return self._loader(names)
        finally:
            loading.clear()
            enclosing.set(outer)  # a token would not do, because an async load replaces its greenlet's context

    def _abandon(self, flights: list[Flight]) -> None:
        for flight in flights:
            if not flight.entry:
                self._end(flight)

    def _end(self, flight: Flight, entry: Entry | None = None) -> None:
        """End a flight, with its result if it has one. Ending it again does no harm."""
        table = self._table
        with self._application.lock:
            if table.flights.get(flight.name) is flight:
                del table.flights[flight.name]
            if entry:
                flight.entry = entry
                if table.keep(flight.name, entry) and (successor := table.flights.get(flight.name)):
                    successor.wake()  # the requests that have given up on this flight can use its value after all
            flight.wake()
