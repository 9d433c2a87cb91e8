"""The calls to the owners of keys. An owner is the node that keeps a key's value for all processes."""

import atexit
import base64
import functools
import hashlib
import itertools
import math
import os
import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from concurrent.futures import Future
from typing import Any, NamedTuple

from ..client.call import OPTIONAL_TIMEOUT
from ..client.errors import KlatchError
from ..client.handover import Carried
from ..client.process import SETTLE_TIMEOUT
from . import checks
from .checks import Check, Checks, Send
from .lane import Batch, Lane, Refused
from .purges import Entry, Purges
from .scopes import SCOPE_LENGTH
from .values import Data
from .waiting import wait_for_all

Fields = dict[str, Any]
Fill = tuple[Fields, Entry | None]  # an item, and the entry that the process has made of the same load

# The node's limits.
MAX_KEYS = 500
MAX_TAGS = 256
MAX_VALUE_BYTES = (8 << 20) + 1024  # 8 MiB, and room for a pickle's header and its signature
MAX_WAIT = 1.0  # seconds for which a get waits for another process's load

MAX_WAITING = 16  # the gets that do so; each has a call of its own
MAX_BACKLOG = 16  # calls; if more fills than that are queued, a load waits for its own
MAX_ROUNDS = 5  # of a write whose owner finds it stale

# The item of a get that has failed. The key may be a counter, so the process must not keep its load.
FAILED: Fields = {"status": "load", "private": True}
# The item of a get that has to be repeated at once: the response was full, or the node could not make its check.
AGAIN: Fields = {"status": "again"}


class Group(NamedTuple):
    """What the keys of one call have in common."""

    cache: str
    purges: Purges | None = None  # those of the check that is "since", if there is one
    since: int = 0
    op: str = ""  # of a put
    carries: bool = False  # whether a get carries a check
    since_check: bool = False  # whether that check is its "since"
    missed_in: Purges | None = None  # those to which the epochs of a put's misses belong
    read: tuple[str, ...] = ()  # what the request of such a put has read

    @classmethod
    def of(cls, cache: str, since: Check | None, **more: Any) -> Group:
        return cls(cache, since.purges, since.epoch, **more) if since else cls(cache, **more)


class Got(NamedTuple):
    items: dict[str, Fields]  # by the scope of the key
    check: Check | None = None


class Written(NamedTuple):
    items: dict[str, Fields]  # by the scope of the key
    carried: Carried | None


class Owners:
    """Calls the owners, through any node. Keys are given as their scopes."""

    def __init__(self, send: Send, checks: Checks) -> None:
        self._send = send
        self._checks = checks
        self._unattended: dict[str, Future[None]] = {}  # the fills in the background, and writes of canceled callers
        self._gets = Lane(self._get, MAX_KEYS)
        self._waiting: set[object] = set()  # one element for each get that waits at its owner
        self._fills = Lane(self._fill, MAX_KEYS, lambda fill: _size_of(fill[0]), self._unattended)
        self._puts = {
            quiet: Lane(functools.partial(self._put, quiet), MAX_KEYS, _size_of, self._unattended)
            for quiet in (False, True)
        }
        self._pid = os.getpid()
        # A thread in a call may hold a lock of libc or OpenSSL, which a forked child would inherit without the thread.
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(before=functools.partial(self.settle, SETTLE_TIMEOUT))
        atexit.register(self.settle)

    def get(self, group: Group, keys: Sequence[str], wait: bool = False) -> Got:
        """Return an item for each key, whose status is "hit", "load", "pending" or "again". Raise no KlatchError.

        With wait, the node may wait for another process's load.
        """
        if not self._await_unattended(keys, checks.READ_TIMEOUT):
            return Got(dict.fromkeys(keys, FAILED))
        if wait and len(keys) <= MAX_KEYS and len(self._waiting) < MAX_WAITING:
            return self._get_and_wait(group, keys)
        items = {}
        oldest = None
        deadline = time.monotonic() + checks.READ_TIMEOUT
        for own, batch in self._gets.run(group, dict.fromkeys(keys)):
            if batch.error:
                items |= dict.fromkeys(own, FAILED)  # the client has logged an outage
                continue
            got, check = batch.result
            items |= {key: got[key] for key in own}
            if check and (not oldest or check.epoch < oldest.epoch):
                oldest = check
        if group.carries and not oldest and time.monotonic() >= deadline:
            oldest = self._checks.abandon()
        return Got(items, oldest)

    def insist(self, cache: str, keys: Sequence[str], **fields: Any) -> dict[str, Fields]:
        """Like get, for a read that has no fallback. Wait for the client's timeout, and then raise KlatchError."""
        self._await_unattended(keys, math.inf)
        items: dict[str, Fields] = {}
        for batch in itertools.batched(keys, MAX_KEYS, strict=False):
            body = self._header(Group(cache)) | fields | {"version": 2, "keys": batch}
            got = self._send("get", body, optional=False).get("items") or ()
            if len(got) != len(batch):
                raise KlatchError("unexpected-response", "the response to a get is malformed", 500)
            items.update(zip(batch, map(_again_if_left_out, got), strict=True))
        return items

    def fill(self, group: Group, fills: Mapping[str, Fill], wait: bool) -> None:
        """Report the results of loads. Raise no KlatchError. Without wait, do so in the background if there is room."""
        if wait or self._fills.backlog >= MAX_BACKLOG:
            self._fills.run(group, fills)
        else:
            self._fills.run_later(group, fills)

    def release(self, group: Group, keys: Iterable[str]) -> None:
        """End the leases of loads that have failed, in the background."""
        if self._fills.backlog < 2 * MAX_BACKLOG:  # or else they expire
            self._fills.run_later(group, {key: ({"key": key}, None) for key in keys})

    def put(self, group: Group, items: Mapping[str, Fields], quiet: bool) -> list[tuple[Iterable[str], Batch]]:
        """Run a write, and return the keys and the batch of each call. A quiet one gives up as soon as a fill would."""
        self._await_unattended(items, math.inf)
        return self._puts[quiet].run(group, items)

    def settle(self, timeout: float = OPTIONAL_TIMEOUT) -> None:
        """Wait for the calls that are in the background now, for at most timeout seconds."""
        if os.getpid() == self._pid:
            wait_for_all(set(self._unattended.copy().values()), timeout)

    def _await_unattended(self, keys: Iterable[str], timeout: float) -> bool:
        if not self._unattended:
            return True
        return wait_for_all({done for key in keys if (done := self._unattended.get(key))}, timeout)

    def _header(self, group: Group) -> Fields:
        """Return the fields that a get, a fill and a put share.

        They lack "since" if that check has failed, or was made with another store. Owners then keep no value.
        """
        header: Fields = {"cache": group.cache}
        if purges := self._checks.purges:
            header |= purges.fields
            if group.purges is purges:
                header["since"] = group.since
        return header

    def _get_and_wait(self, group: Group, keys: Sequence[str]) -> Got:
        place = object()
        try:
            self._waiting.add(place)
            return self._get(group, keys, wait=True)
        except KlatchError:
            return Got(dict.fromkeys(keys, FAILED))
        finally:
            self._waiting.discard(place)

    def _get(self, group: Group, keys: Collection[str], wait: bool = False) -> Got:
        carried = self._checks.to_carry() if group.carries else None
        if group.carries and not carried:
            return Got(dict.fromkeys(keys, AGAIN))
        body = self._header(group) | {"version": 2, "keys": list(keys)}
        if wait:
            body["wait"] = True
        if group.since_check:
            body["sinceCheck"] = True
        limit = checks.READ_TIMEOUT + (MAX_WAIT if wait else 0)
        items = self._send("get", body, carried, limit=limit).get("items") or ()
        check = self._checks.receive(carried)
        if carried and not check:
            return Got(dict.fromkeys(keys, AGAIN))
        if len(items) != len(keys):
            return Got(dict.fromkeys(keys, FAILED))
        return Got(dict(zip(keys, map(_again_if_left_out, items), strict=True)), check)

    def _fill(self, group: Group, fills: Mapping[str, Fill]) -> None:
        header = self._header(group)
        if "since" not in header:
            return
        response = self._send("fill", header | {"version": 2, "items": [item for item, _ in fills.values()]})
        for key in response.get("conflicts", ()):
            entry = fills[key][1]
            if entry and not entry.overrides:
                entry.purges = None  # also if its loader is only about to keep it

    def _put(self, quiet: bool, group: Group, items: Mapping[str, Fields]) -> Written:
        """Send the items of one call, and repeat those that their owners find stale."""
        fields: Fields = {"op": group.op, "id": os.urandom(16).hex()}
        if group.op == "put":
            fields |= {"afterMiss": True, "read": group.read}
        results: dict[str, Fields] = {}
        is_behind = not self._checks.purges
        for _ in range(MAX_ROUNDS):
            if is_behind:
                self._checks.catch_up()
            carried = self._checks.to_carry()
            header = self._header(group)
            if group.missed_in and group.missed_in is not self._checks.purges:  # the nodes have forgotten the cache
                items = {key: item | {"missed": None} for key, item in items.items()}
            response = self._send("put", header | fields | {"items": list(items.values())}, carried, optional=quiet)
            replies = response.get("items", ())
            if len(replies) != len(items) or not all("status" in reply for reply in replies):
                raise KlatchError("unexpected-response", "the response to a put is malformed", 500)
            epoch = response.get("epoch", 0)
            check = self._checks.receive(carried)
            is_behind = not check or check.epoch < epoch
            if is_behind:
                carried = None
            if epoch > header["epoch"]:
                self._checks.note_change(is_known=not is_behind)
            results.update(zip(items, replies, strict=True))
            items = {key: item for key, item in items.items() if results[key]["status"] == "stale"}
            if not items:
                return Written(results, carried)
        raise Refused("unavailable", "others keep invalidating the key, so the write has been refused", 503)


def item_of(key: str, signed: Data, tags: Sequence[str], ttl: float) -> Fields:
    """Return the item of a fill or a put. A value that cannot be shared is replaced by its digest."""
    item: Fields = {"key": key, "ttlMs": max(1, int(1000 * ttl))}
    if tags and len(tags) <= MAX_TAGS:
        item["tags"] = tags
    if len(tags) > MAX_TAGS or (isinstance(signed, bytes) and len(signed) > MAX_VALUE_BYTES):
        digest = hashlib.sha256(b"%d" % signed if isinstance(signed, int) else signed).digest()
        item["digest"] = base64.b64encode(digest).decode()
    elif isinstance(signed, int):
        item["integer"] = signed
    else:
        item["value"] = signed
    return item


def _again_if_left_out(item: Fields) -> Fields:
    return AGAIN if item["status"] == "pending" and item.get("private") else item


def _size_of(item: Fields) -> int:
    return len(item.get("value", b"")) + SCOPE_LENGTH * len(item.get("tags", ()))
