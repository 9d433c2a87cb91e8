"""Sends writes to the owners of their keys, as in "Writes" of docs/contributing/cache-protocol.md."""

from typing import NamedTuple

from ..client.errors import KlatchError
from .checks import Check
from .invalidations import REPEATS_SET, Repeats
from .lane import result_of
from .owners import Fields, Group
from .purges import Purges
from .requests import Request
from .scopes import Name
from .table import Table


class Write(NamedTuple):
    """One operation on some keys."""

    op: str
    items: dict[Name, Fields]
    quiet: bool = False  # whether the write is part of a read, which must not fail, or wait in a known outage
    # These are only for "put", which is a set after a miss. See Group.
    since: Check | None = None
    missed_in: Purges | None = None
    read: tuple[str, ...] = ()

    def repeats(self, purges: Purges | None) -> Repeats | None:
        """Return how an invalidation stands in for this write if it fails, or None if the key's value must stay."""
        if self.op in ("add", "incr", "touch") or (
            self.op == "delete" and "integer" in next(iter(self.items.values()))
        ):
            return None  # it may be another's lock
        if self.op == "deleteLoaded":
            return (("repeats", "delete"),)
        if self.quiet:  # the caller gets no error, so the old value must not stay
            return ()
        return (
            (("repeats", "delete"), *(purges.fields.items() if purges else ())) if self.op == "delete" else REPEATS_SET
        )


def send(table: Table, request: Request, write: Write) -> list[Fields]:
    """Run a write, and return each item's result. If that fails, raise KlatchError, or return [] if it is quiet."""
    application = table.application
    items = {item["key"]: item for item in write.items.values()}
    results: dict[str, Fields] = {}
    carried = None
    if not items:
        return []
    repeats = write.repeats(application.checks.purges)
    try:
        if not write.quiet or not application.is_failing:
            if write.quiet:
                application.rule_out_hang()  # the miss may have been a timeout
            group = Group.of(table.name, write.since, op=write.op, missed_in=write.missed_in, read=write.read)
            calls = application.owners.put(group, items, write.quiet)
            for keys, batch in sorted(calls, key=lambda call: bool(call[1].error)):
                written = result_of(batch)
                results |= {key: written.items[key] for key in keys}
                carried = written.carried if len(calls) == 1 else None
    except BaseException as error:  # also a cancellation, since the data has changed all the same
        application.checks.note_change(is_known=False)
        if isinstance(error, KlatchError) and repeats is not None:
            application.invalidations.note_failure(error)
        if not write.quiet or not isinstance(error, KlatchError):
            raise
    finally:
        table.drop(request, write.items)
        request.check_again(application.checks, carried)
        request.remove_read(items)
        request.add_read(key for key, result in results.items() if result["status"] == "dropped")  # an old load
        if len(results) < len(items) and repeats is not None:
            table.retry([key for key in items if key not in results], repeats)
    return [results[key] for key in items] if len(results) == len(items) else []
