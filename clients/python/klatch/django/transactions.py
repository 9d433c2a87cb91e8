"""Holds back a transaction's invalidations and puts until its commit.

If an invalidation came first, another request could read the old row before the commit, and cache it again. If a put
came first, a rollback would leave a value that the database never had.

After the commit, the writes must precede the application's on_commit hooks, which may start a job that reads the cache,
or raise an exception. Django cannot order its hooks, so this module uses the connection's private list run_on_commit;
see docs/contributing/private-details.md.
"""

import contextlib
import dataclasses
import threading
import weakref
from collections.abc import Callable, Sequence
from typing import Any

import django
from django.core.exceptions import ImproperlyConfigured
from django.db import connections, transaction
from django.db.backends.base.base import BaseDatabaseWrapper

from ..cache.puts import Ledger, Put
from ..cache.requests import Request
from ..cache.table import Table
from ..client.cluster import logger
from ..client.errors import KlatchError


@dataclasses.dataclass(eq=False)
class Write:
    """An invalidation, or some puts."""

    ledger: Ledger
    request: Request
    invalidated: Sequence[str] = ()  # scopes
    puts: Sequence[Put] = ()
    connection: BaseDatabaseWrapper | None = None  # whose commit it waits for
    marker: weakref.ref | None = None  # to an on_commit hook that does nothing, and that Django drops at a rollback

    def changed(self) -> list[str]:
        """Return the scopes whose data has changed. A fill changes none."""
        return [*self.invalidated, *(put.key for put in self.puts if not put.is_fill)]


def send(writes: Sequence[Write]) -> None:
    """Send writes in as few calls as possible.

    The invalidations can go first. A put has a check from before them, so its owner drops the value if they cover it.
    """
    for ledger, request in {write.ledger: write.request for write in writes}.items():
        own = [write for write in writes if write.ledger is ledger]
        if scopes := [scope for write in own for scope in write.invalidated]:
            ledger.invalidate(request, scopes)
        if puts := [put for write in own for put in write.puts]:
            ledger.put(request, puts)


class Journal(threading.local):
    """The writes of this thread's open transactions. Django's database connections belong to a thread too.

    Whenever a transaction ends or a savepoint is rolled back, Django replaces the connection's list run_on_commit,
    which refresh notices. That also covers TestCase, which never commits.
    """

    def __init__(self) -> None:
        self._clear()

    def _clear(self) -> None:
        self.has_changes = False  # whether one of the writes is more than a fill
        self._writes: list[Write] = []
        self._hooks: dict[BaseDatabaseWrapper, list[Any] | None] = {}  # each connection's run_on_commit, as last seen
        # For each scope, the number of its last write, and its put.
        self._latest: dict[str, tuple[int, Put | None]] = {}

    def defer(self, write: Write) -> bool:
        """Hold a write back if a transaction is open, and report whether one is."""
        write.connection = next(filter(_in_atomic, connections.all(initialized_only=True)), None)
        if write.connection:
            self.refresh()
            write.marker = _add_marker(write.connection)
            self._record(write)
        return bool(write.connection)

    def flush(self, connection: BaseDatabaseWrapper) -> None:
        """Send the writes that a connection has committed, or pass them on to another database's open transaction."""
        if connection not in self._hooks or _in_atomic(connection):  # a TestCase can run the hooks without a commit
            return
        # Django removes each hook from the list as it runs it. If the first one is still there, a savepoint was rolled
        # back after the last refresh, and the list is an old one. It must not keep that savepoint's markers alive.
        hooks = self._hooks[connection]
        if hooks and isinstance(hooks[0][1], _FirstHook):
            hooks = self._hooks[connection] = None
        writes = [write for write in self._writes if write.connection is connection and write.marker()]
        self._writes = [write for write in self._writes if write.connection is not connection or not write.marker()]
        try:
            self.refresh()
            send([write for write in writes if not self.defer(write)])
        except BaseException as error:
            for write in writes:
                write.ledger.table.retry(write.changed())
            if not isinstance(error, KlatchError):
                raise
            _raise_after(hooks, error)

    def refresh(self) -> bool:
        """Forget the writes that wait for no commit any more, and report whether any are left.

        Their scopes are invalidated now. After a rollback, that does no harm. And the transaction may have been
        committed after all, if only the database's reply was lost.
        """
        if not self._hooks:
            return False
        if all(connection.run_on_commit is hooks for connection, hooks in self._hooks.items()):
            return True
        writes = self._writes
        waiting = {id(_unwrap(hook)) for connection in self._hooks for _, hook, _ in connection.run_on_commit}
        self._clear()
        abandoned: dict[Table, list[str]] = {}
        for write in writes:
            if id(write.marker()) in waiting:
                self._record(write)
            else:
                abandoned.setdefault(write.ledger.table, []).extend(write.changed())
        for table, scopes in abandoned.items():
            if scopes:
                with contextlib.suppress(KlatchError):  # it is retried, and the client has logged the outage
                    table.invalidate(scopes)
        return bool(self._writes)

    def touches(self, scopes: Sequence[str]) -> bool:
        """Report whether the transactions have invalidated or put one of the scopes."""
        return any(scope in self._latest for scope in scopes)

    def put_of(self, key: str) -> Put | None:
        """Return the transactions' last put of a key's scope, unless they have invalidated its value since."""
        number, put = self._latest.get(key, (0, None))
        if put and all(self._latest.get(scope, (0, None))[0] <= number for scope in put.entry.scopes):
            return put
        return None

    def _record(self, write: Write) -> None:
        self._writes.append(write)
        self.has_changes |= bool(write.changed())
        self._hooks[write.connection] = write.connection.run_on_commit
        self._latest |= dict.fromkeys(write.invalidated, (len(self._writes), None))
        self._latest |= {put.key: (len(self._writes), put) for put in write.puts}


class _FirstHook:
    """Wraps a transaction's first on_commit hook. Inserting a hook instead would upset captureOnCommitCallbacks."""

    def __init__(self, connection: BaseDatabaseWrapper, hook: Callable[[], None]) -> None:
        self.connection = connection
        self.hook = hook

    def __call__(self) -> None:
        journal.flush(self.connection)
        self.hook()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.hook, name)  # Django logs the name of a hook that has failed


def _unwrap(hook: Callable[[], None]) -> Callable[[], None]:
    return hook.hook if isinstance(hook, _FirstHook) else hook


def _add_marker(connection: BaseDatabaseWrapper) -> weakref.ref:
    """Add the hook for Write.marker, and make the commit flush the journal before it runs any hook."""

    def marker() -> None:
        pass

    transaction.on_commit(marker, connection.alias)
    match getattr(connection, "run_on_commit", None):
        case [(savepoints, first, robust), *_]:
            connection.run_on_commit[0] = (savepoints, _FirstHook(connection, _unwrap(first)), robust)
            return weakref.ref(marker)
    raise ImproperlyConfigured(
        f"klatch's cache does not support the transactions of Django {django.__version__}; upgrade klatch"
    )


def _in_atomic(connection: BaseDatabaseWrapper) -> bool:
    try:
        transaction.get_rollback(connection.alias)  # unlike get_autocommit and on_commit, it never connects
    except transaction.TransactionManagementError:
        return False
    return True


def _raise_after(hooks: list[Any] | None, error: KlatchError) -> None:
    """Raise an error after the remaining hooks, if their list is known. Raising it now would make Django skip them."""

    def fail() -> None:
        raise error

    if hooks is None:
        logger.error("klatch: the cache's writes have failed after a commit, and are retried: %s", error)
    else:
        hooks.append((set(), fail, False))


journal = Journal()
