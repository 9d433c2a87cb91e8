"""Follows a thread's database transaction, as in "Transactions" of docs/contributing/cache-protocol.md.

Ann changes a row and deletes its key. Until she commits, Bob can still read the old row, and cache it again. So her
delete is repeated when her transaction ends. And what she loads may come from rows that she never commits.

The repeat must precede the application's on_commit hooks, which may start a job that reads the cache, or raise an
exception. Django can neither order its hooks nor report a rollback, so this module uses the connection's private list
run_on_commit; see docs/contributing/private-details.md.
"""

import dataclasses
import itertools
import threading
import weakref
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

import django
from django.core.exceptions import ImproperlyConfigured
from django.db import connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper

from ..cache.caller import Caller
from ..cache.checks import Check
from ..cache.purges import Entry
from ..cache.requests import Request
from ..cache.scopes import Name
from ..cache.table import Table
from ..cache.writes import Write
from ..client.errors import KlatchError


class Load(NamedTuple):
    """The result of a load that only its transaction may read before the commit."""

    entry: Entry
    since: Check  # its request's first check
    keep: bool  # whether the process may keep it after the commit


class Journal:
    """What a transaction has done in one cache. Each call adds a constant amount of work to the transaction's end."""

    def __init__(self, caller: Caller) -> None:
        self.caller = caller
        self.withheld: dict[Name, Load] = {}
        self.shared: set[Name] = set()  # the loads that other requests can already read
        self._deleted: set[Name] = set()
        self._replaced: set[Name] = set()  # written since their delete, so a commit does not repeat that
        self._groups: set[str] = set()  # the scopes of the invalidated tags, or of the whole cache
        self._clock = itertools.count(1)
        self._removed_at: dict[str, int] = {}  # by scope
        self._written_at: dict[str, int] = {}  # by the scope of a key

    def delete(self, names: Iterable[Name]) -> None:
        for name in names:
            self.withheld.pop(name, None)
            self._deleted.add(name)
            self._replaced.discard(name)
            self._removed_at[self.caller.table.scopes.of_key(name)] = next(self._clock)

    def invalidate(self, scopes: Sequence[str]) -> None:
        self._groups.update(scopes)
        self._removed_at |= dict.fromkeys(scopes, next(self._clock))

    def write(self, names: Iterable[Name]) -> None:
        for name in names:
            self.withheld.pop(name, None)
            self.shared.discard(name)
            self._replaced.add(name)
            self._written_at[self.caller.table.scopes.of_key(name)] = next(self._clock)

    def overrides(self, name: Name, entry: Entry) -> bool:
        """Report whether the transaction may have to read something else than the process's entry of a key."""
        return name in self.withheld or self.hides(entry)

    def hides(self, entry: Entry) -> bool:
        """Report whether the transaction has removed a value, which another request may have loaded from an old row."""
        if not self._removed_at:
            return False
        written_at = self._written_at.get(entry.scopes[1], 0)
        return any(self._removed_at.get(scope, 0) > written_at for scope in entry.scopes)

    def roll_back(self) -> None:
        """Remove the loads. After a savepoint's rollback, that includes the earlier ones, which only costs a miss."""
        self.withheld.clear()
        self._replaced.clear()
        shared = self.shared
        self.shared = set()
        self._delete_loaded(shared, quiet=True)

    def end(self, committed: bool) -> None:
        """Repeat the deletes, and share the loads. Only after a commit, raise KlatchError if the former fails.

        A rollback repeats them too, because only the database's reply to the commit may have been lost.
        """
        table = self.caller.table
        try:
            self._delete_loaded(self._deleted - self._replaced, quiet=not committed)
        except BaseException:
            table.retry(list(self._groups))
            raise
        if self._groups:
            self.caller.invalidate(Request(), list(self._groups))
        fills: dict[int, tuple[Check, dict[Name, Entry]]] = {}
        for name, (entry, since, keep) in self.withheld.items():
            if not self.hides(entry):
                dated = dataclasses.replace(entry, purges=since.purges, epoch=since.epoch)
                fills.setdefault(since.serial, (since, {}))[1][name] = dated
                if keep:
                    table.keep(name, dated)
        for since, entries in fills.values():
            table.fill(since, entries, wait=not self.caller.in_request)

    def _delete_loaded(self, names: set[Name], quiet: bool) -> None:
        if names:
            items = {name: {"key": self.caller.table.scopes.of_key(name)} for name in names}
            self.caller.send(Request(), Write("deleteLoaded", items, quiet=quiet))


class _Hooks(list[tuple[set[str], Callable[[], None], bool]]):
    """Stands in for a connection's list run_on_commit, to which no weak reference would be possible."""


class _Watch(NamedTuple):
    hooks: weakref.ref[_Hooks]
    marker: Callable[[], None]  # an on_commit hook that does nothing, and that Django drops at a rollback


class Transaction(threading.local):
    """This thread's open transactions, on all databases together. Django's connections belong to a thread too.

    At each rollback, also of a savepoint, Django replaces the connection's list run_on_commit. Python then frees the
    old list, and calls refresh. That also covers TestCase, which never commits.
    """

    def __init__(self) -> None:
        self.journals: dict[Table, Journal] = {}
        self.has_changes = False  # whether the transaction has deleted or written anything, other than after a miss
        self._watches: dict[BaseDatabaseWrapper, _Watch] = {}

    def journal(self, caller: Caller) -> Journal | None:
        """Return the journal for what a caller is about to do, or None if no transaction is open."""
        for connection in connections.all(initialized_only=True):
            if connection not in self._watches and _in_atomic(connection):
                self._begin(connection)
        if not self._watches:
            return None
        journal = self.journals.get(caller.table) or self.journals.setdefault(caller.table, Journal(caller))
        journal.caller = caller  # a TestCase spans many requests
        return journal

    def refresh(self) -> bool:
        """Handle the rollbacks since the last call, and report whether a transaction with a journal is open."""
        if not self._watches:
            return False
        replaced = [
            connection for connection, watch in self._watches.items() if connection.run_on_commit is not watch.hooks()
        ]
        for connection in replaced:
            marker = self._watches.pop(connection).marker
            if any(_unwrap(hook) is marker for _, hook, _ in connection.run_on_commit):
                self._watch(connection, marker)
        if replaced:
            for journal in list(self.journals.values()):
                journal.roll_back()
            self._end(committed=False)
        return bool(self._watches)

    def commit(self, connection: BaseDatabaseWrapper) -> None:
        if connection not in self._watches or _in_atomic(connection):  # a TestCase can run the hooks without a commit
            return
        hooks = self._watches.pop(connection).hooks()  # those that have not run yet
        self.refresh()
        error = self._end(committed=True)
        if not error:
            return
        if hooks is None:
            raise error

        def fail() -> None:
            raise error

        hooks.append((set(), fail, False))  # raising it now would make Django skip the application's hooks

    def _begin(self, connection: BaseDatabaseWrapper) -> None:
        def marker() -> None:
            pass

        transaction.on_commit(marker, connection.alias)
        match getattr(connection, "run_on_commit", None):
            case [(savepoints, first, robust), *_]:
                connection.run_on_commit[0] = (savepoints, _FirstHook(connection, _unwrap(first)), robust)
                self._watch(connection, marker)
                return
        raise ImproperlyConfigured(
            f"klatch's cache does not support the transactions of Django {django.__version__}; upgrade klatch"
        )

    def _watch(self, connection: BaseDatabaseWrapper, marker: Callable[[], None]) -> None:
        connection.run_on_commit = _Hooks(connection.run_on_commit)
        self._watches[connection] = _Watch(weakref.ref(connection.run_on_commit, lambda _: self.refresh()), marker)

    def _end(self, committed: bool) -> KlatchError | None:
        """End the journals, unless another database's transaction is still open. Return the last error."""
        if self._watches:
            return None
        journals = self.journals
        self.journals = {}
        self.has_changes = False
        failure = None
        for journal in journals.values():
            try:
                journal.end(committed)
            except KlatchError as error:  # what has failed is retried in the background
                failure = error
        return failure


class _FirstHook:
    """Wraps a transaction's first on_commit hook. Inserting a hook instead would upset captureOnCommitCallbacks."""

    def __init__(self, connection: BaseDatabaseWrapper, hook: Callable[[], None]) -> None:
        self.connection = connection
        self.hook = hook

    def __call__(self) -> None:
        current.commit(self.connection)
        self.hook()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.hook, name)  # Django logs the name of a hook that has failed


def _unwrap(hook: Callable[[], None]) -> Callable[[], None]:
    return hook.hook if isinstance(hook, _FirstHook) else hook


def _in_atomic(connection: BaseDatabaseWrapper) -> bool:
    try:
        transaction.get_rollback(connection.alias)  # unlike get_autocommit and on_commit, it never connects
    except transaction.TransactionManagementError:
        return False
    return True


current = Transaction()
