"""Sends writes to the owners of their keys, as in "Writes" of docs/contributing/cache-protocol.md."""

from typing import NamedTuple

from ..client.errors import KlatchError
from .checks import Check
from .lane import result_of
from .owners import Fields, Group
from .requests import Request
from .scopes import Name
from .table import Table

# After one of these has failed, the key's old value must not stay. But a failed add must not release another's lock.
REPLACING = frozenset(["set", "put", "delete", "deleteLoaded"])


class Write(NamedTuple):
    """One operation on some keys."""

    op: str
    items: dict[Name, Fields]
    since: Check | None = None  # only for "put", which is a set after a miss
    quiet: bool = False  # whether the write is part of a read, which must not fail, or wait in a known outage


def send(table: Table, request: Request, write: Write) -> list[Fields]:
    """Run a write, and return each item's result. If that fails, raise KlatchError, or return [] if it is quiet."""
    application = table.application
    items = {item["key"]: item for item in write.items.values()}
    results: dict[str, Fields] = {}
    carried = None
    try:
        if not write.quiet or not application.is_failing:
            if write.quiet:
                application.rule_out_hang()  # the miss may have been a timeout
            calls = application.owners.put(Group.of(table.name, write.since, op=write.op), items, write.quiet)
            for keys, batch in sorted(calls, key=lambda call: bool(call[1].error)):
                written = result_of(batch)
                results |= {key: written.items[key] for key in keys}
                carried = written.carried if len(calls) == 1 else None
    except BaseException as error:  # also a cancellation, since the data has changed all the same
        application.checks.note_change(is_known=False)
        if isinstance(error, KlatchError) and write.op in REPLACING:
            application.invalidations.note_failure(error)
        if not write.quiet or not isinstance(error, KlatchError):
            raise
    finally:
        table.drop(request, write.items)
        if items:
            request.check_again(application.checks, carried)
        if len(results) < len(items) and write.op in REPLACING:
            table.retry([key for key in items if key not in results])
    return [results[key] for key in items] if len(results) == len(items) else []
