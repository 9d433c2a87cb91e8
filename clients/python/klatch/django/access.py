"""Joins one call of the cache backend to its request, its transaction and this process's entries."""

import math
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from ..cache.caller import Caller, Miss, Value, refusal_of
from ..cache.checks import Check
from ..cache.loads import Loaded, Read
from ..cache.owners import FAILED, Fields
from ..cache.requests import Request
from ..cache.scopes import Name
from ..cache.table import MAX_TTL, Found, decode
from ..cache.values import encode
from ..cache.writes import Write
from . import transactions
from .pages import is_header_list
from .transactions import Journal, Load


class Access:
    """One call of the backend. It raises KlatchError if it fails, unless it has a load to fall back to.

    With quiet, a read that fails is a miss, and the set after a miss raises no such error either.
    """

    def __init__(self, caller: Caller, request: Request, quiet: bool) -> None:
        self._quiet = quiet
        self._caller = caller
        self._request = request
        self._table = caller.table
        self._transaction = transactions.current
        self._transaction.refresh()

    def look_up(self, names: Collection[Name]) -> dict[Name, Found]:
        journal = self._transaction.journals.get(self._table)
        if not journal:
            return self._caller.look_up(self._request, names, self._quiet)
        found = {name: result for name in names if (result := self._withheld(journal, name))}
        rest = [name for name in names if name not in found]
        for name, result in self._caller.look_up(self._request, rest, self._quiet).items():
            if journal.hides(result.entry):
                self._caller.add_misses(self._request, {name: {}})
            else:
                found[name] = result
        return found

    def note_miss(self, page: str, name: Name) -> None:
        """Remember that the request has missed a key that makes Django render a page or a fragment."""
        if self._caller.in_request:
            self._caller.pages[page] = not self._caller.is_private(name)

    def get_or_load(self, name: Name, load: Callable[[], Any], tags: tuple[str, ...], ttl: float) -> Any:
        if ttl > 0 and not self._transaction.has_changes and not self._is_withheld(name):

            def load_one(_: list[Name]) -> list[Loaded]:
                value = load()
                if not self._table.application.checks.failing and (journal := self._transaction.journal(self._caller)):
                    journal.shared.add(name)
                return [Loaded(value, tags, ttl)]

            self._caller.take_miss(name)
            return Read(self._table, self._request, load_one, self._caller.written_at(name, tags)).run([name])[name]
        if found := self.look_up([name]):
            return found[name].value
        began = self._request.checks(self._table.application)[-1]
        value = load()
        self._fill(name, Value(encode(value), tags, ttl), self._caller.take_miss(name), began)
        return value

    def get_or_add(self, name: Name, default: Any, tags: tuple[str, ...], ttl: float) -> Any:
        """Return a key's value, or else add default."""
        if found := self.look_up([name]):
            return found[name].value
        miss = self._caller.take_miss(name)
        if ttl <= 0 or (miss and miss.item is FAILED):
            return default
        value = Value(encode(default), tags, ttl)
        item = self._table.item_of(name, *value)
        if "digest" in item:
            raise ValueError(refusal_of(name, value))
        status = self._update("add", name, item, is_read=True).get("status")
        found = self.look_up([name]) if status == "exists" else {}
        return found[name].value if found else default

    def set(self, key: object, page: str | None, name: Name, value: Value) -> None:
        if not page or page not in self._caller.pages:
            self.set_many({name: value})
            return
        miss = self._caller.take_miss(name)
        may_fill = self._caller.pages[page] if is_header_list(key) else self._caller.pages.pop(page)
        if not may_fill:
            return
        known = self._table.entry_of(name) if is_header_list(key) and not miss else None
        if known and known.data != value.data:
            # The page has begun to vary on other headers. A fill would not replace their list.
            self._caller.set(self._request, {name: value}, {name: Miss(self._request, {})}, quiet=True)
            return
        self._fill(name, value, miss, self._request.checks(self._table.application)[0])

    def set_many(self, values: Mapping[Name, Value]) -> None:
        misses = {name: miss for name in values if (miss := self._caller.take_miss(name))}
        if journal := self._transaction.journal(self._caller):
            journal.delete(name for name, value in values.items() if value.ttl <= 0 and name not in misses)
            self._transaction.has_changes |= len(misses) < len(values)
        stored = self._caller.set(self._request, values, misses, self._quiet)
        if journal:
            journal.write(stored)

    def add(self, name: Name, value: Value) -> bool:
        item = self._table.item_of(name, *value)
        if "digest" in item:
            raise ValueError(refusal_of(name, value))
        if value.ttl <= 0:
            item["ttlMs"] = 0
        is_added = bool(self._update("add", name, item)["status"] == "stored")
        self._request.has_locked |= is_added
        return is_added

    def increment(self, name: Name, delta: int) -> Fields:
        return self._update("incr", name, {"key": self._table.scopes.of_key(name), "integer": delta})

    def touch(self, name: Name, ttl: float, holder: int | None = None) -> bool:
        """Set a key's TTL. With holder, do so only if that is its value."""
        item = {"key": self._table.scopes.of_key(name), "ttlMs": int(1000 * max(0, min(ttl, MAX_TTL)))}
        condition = {} if holder is None else {"integer": holder}
        return bool(self._update("touch", name, item | condition)["status"] == "stored")

    def release(self, name: Name, holder: int) -> bool:
        """Delete a key if holder is its value. A transaction does not repeat that."""
        item = {"key": self._table.scopes.of_key(name), "integer": holder}
        return bool(self._caller.send(self._request, Write("delete", {name: item}))[0]["status"] == "deleted")

    def inspect(self, name: Name) -> Fields:
        """Return the owner's item for a key, whatever the transaction has done. It has no value but an integer."""
        key = self._table.scopes.of_key(name)
        self._table.application.invalidations.retry_now()
        return self._table.application.owners.insist(self._table.name, [key], maxBytes=8)[key]

    def time_left(self, name: Name) -> float:
        """Return the seconds until a key expires, which may be infinite. Return 0 if it has no value."""
        journal = self._transaction.journals.get(self._table)
        own = self._withheld(journal, name) if journal else None
        left = own.entry.time_left() if own else self.inspect(name).get("ttlMs", 0) / 1000
        return math.inf if left > MAX_TTL / 2 else max(left, 0)

    def delete(self, names: Collection[Name]) -> bool:
        """Delete keys, and report whether any had a value."""
        had_value = False
        if journal := self._transaction.journal(self._caller):
            had_value = any(self._withheld(journal, name) for name in names)
            journal.delete(names)
            self._transaction.has_changes = True
        for name in names:
            self._caller.take_miss(name)
        items = {name: {"key": self._table.scopes.of_key(name)} for name in names}
        results = self._caller.send(self._request, Write("delete", items))
        return had_value or any(result["status"] == "deleted" for result in results)

    def invalidate(self, scopes: Sequence[str]) -> None:
        """Invalidate tags, or the whole cache."""
        if journal := self._transaction.journal(self._caller):
            journal.invalidate(scopes)
            self._transaction.has_changes = True
        self._caller.invalidate(self._request, scopes)

    def _update(self, op: str, name: Name, item: Fields, is_read: bool = False) -> Fields:
        """Run an add, an incr or a touch, and return its result."""
        journal = self._transaction.journal(self._caller)
        if journal and (own := self._withheld(journal, name)):
            # The transaction has loaded a counter, and increments it. The owner can only do that if it has the value.
            journal.write([name])
            loaded = self._table.item_of(name, own.entry.data, own.entry.scopes[2:], own.entry.time_left())
            if "digest" not in loaded:
                self._caller.send(self._request, Write("add", {name: loaded}))
        [result] = self._caller.send(self._request, Write(op, {name: item}, quiet=is_read and self._quiet)) or [{}]
        if result.get("status") == "stored":
            self._caller.take_miss(name)
            if journal and op != "touch":
                journal.write([name])
                self._transaction.has_changes |= not is_read
        return result

    def _fill(self, name: Name, value: Value, miss: Miss | None, began: Check) -> None:
        """Share the result of a load that began after a check. A transaction's rows may never be committed, so wait."""
        checks = self._request.checks(self._table.application)
        if value.ttl <= 0 or not checks[0].purges or (miss and miss.item.get("private")):
            return
        keep = bool(miss)
        if journal := self._transaction.journal(self._caller):
            journal.withheld[name] = Load(self._caller.entry_of(name, value, began, miss), checks[0], keep)
            return
        entry = self._caller.entry_of(name, value, checks[0], miss)
        if keep and not self._table.keep(name, entry):
            self._table.keep_for(self._request, checks[-1], name, entry)
        self._table.fill(checks[0], {name: entry}, self._request.is_call)

    def _is_withheld(self, name: Name) -> bool:
        journal = self._transaction.journals.get(self._table)
        return bool(journal and name in journal.withheld)

    def _withheld(self, journal: Journal, name: Name) -> Found | None:
        """Return the transaction's own load of a key, unless somebody has invalidated or written the key since."""
        load = journal.withheld.get(name)
        if not load or time.monotonic() >= load.entry.expires:
            return None
        application = self._table.application
        if self._request.check(application).purges and application.is_valid(load.entry):
            return decode(load.entry)
        return None
