"""Sends writes to the owners of their keys, as in "Writes" of docs/contributing/cache-protocol.md."""

import secrets
from collections.abc import Sequence
from typing import NamedTuple

from ..client.errors import KlatchError
from .checks import Check
from .owners import Fields, batches_of
from .requests import Request
from .scopes import Name
from .table import Table

MAX_ROUNDS = 5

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
    results: list[Fields] = []
    try:
        if not write.quiet or not application.is_failing:
            for batch in batches_of(write.items.values()):
                results += _send_batch(table, request, write, batch)
    except BaseException as error:  # also a cancellation, since the data has changed all the same
        application.checks.expire()
        if isinstance(error, KlatchError) and write.op in REPLACING:
            application.invalidations.note_failure(error)
        if not write.quiet or not isinstance(error, KlatchError):
            raise
    finally:
        table.drop(request, write.items)
        if len(results) < len(write.items) and write.op in REPLACING:
            table.retry([item["key"] for item in write.items.values()][len(results) :])
    return results if len(results) == len(write.items) else []


def _send_batch(table: Table, request: Request, write: Write, batch: Sequence[Fields]) -> list[Fields]:
    """Send the items that fit into one call, and repeat those that the owner finds stale."""
    application = table.application
    fields: Fields = {"op": write.op, "id": secrets.token_hex(16)}
    if write.since:
        fields["afterMiss"] = True
    results: dict[str, Fields] = {}
    remaining = batch
    for round_ in range(MAX_ROUNDS):
        if round_ or not application.checks.purges:
            application.checks.catch_up()
        header, _ = table.header(write.since)
        if write.since and "since" not in header:
            raise KlatchError("unavailable", "the store has changed since the cache's miss", 503)
        response = application.send("put", header | fields | {"items": remaining}, write.quiet)
        if len(response.get("items", ())) != len(remaining) or not all("status" in item for item in response["items"]):
            raise KlatchError("unexpected-response", "the node cannot write to caches; upgrade the nodes first", 500)
        # Another thread's check may already have reported this write, but this request's own check has not.
        own = request.checks(application)
        if response.get("epoch", 0) > (own[-1].epoch if own else header["epoch"]):
            application.checks.expire()
        results |= {item["key"]: result for item, result in zip(remaining, response["items"], strict=True)}
        remaining = [item for item in remaining if results[item["key"]]["status"] == "stale"]
        if not remaining:
            return [results[item["key"]] for item in batch]
    raise KlatchError("unavailable", "other nodes keep invalidating the key, so its owner has refused the write", 503)
