"""The calls to the owners of keys. An owner is the node that keeps a key's value for all processes."""

import base64
import hashlib
import itertools
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future
from typing import Any

from ..client.errors import KlatchError
from .values import Data
from .waiting import wait_for

Fields = dict[str, Any]
Send = Callable[[str, Fields], Fields]  # Application.send

# The node's limits.
MAX_KEYS = 100
MAX_TAGS = 256
MAX_VALUE_BYTES = 901 << 10  # 900 KiB, and room for a pickle's header and its signature
MAX_BATCH_BYTES = 200 << 10  # of the items of one call, as JSON, unless there is only one

# The caches share their connections with the sessions, which must not queue behind a flood of misses.
MAX_CALLS = 16
MAX_WAITING = 16  # the gets that wait for another process's load; they do not count toward MAX_CALLS
QUEUE_TIMEOUT = 3.0  # seconds, after which a call that is still waiting for its turn is skipped


class Owners:
    """Calls the owners, through any node. No method raises KlatchError: without an owner, the caller loads.

    A header has the fields that all calls about one cache share; see Table.header.
    """

    def __init__(self, send: Send, lock: threading.RLock) -> None:
        self._send = send
        self._lock = lock
        self._turns: dict[Future[None], None] = {}  # one for each call, in order; the first MAX_CALLS may run
        self._waiting: set[object] = set()  # one element for each get that waits at its owner

    def get(self, header: Fields, keys: Sequence[str], wait: bool) -> list[Fields]:
        """Return an item for each key's scope, whose status is "hit", "load" or "pending".

        With wait, the node may wait for up to a second for another process's load. If the call fails, the item is a
        private "load" that has "failed": the key may be a counter, which the process must not keep.
        """
        items: list[Fields] = []
        while len(items) < len(keys):
            body = header | {"version": 2, "keys": keys[len(items) : len(items) + MAX_KEYS]}
            if wait and len(keys) <= MAX_KEYS and len(self._waiting) < MAX_WAITING:
                response = self._get_and_wait(body)
            else:
                response = self._call_in_turn("get", body)
            if len(response.get("items", ())) != len(body["keys"]):
                break
            items += response["items"]
        return items + [{"status": "load", "private": True, "failed": True}] * (len(keys) - len(items))

    def fill(self, header: Fields, items: Iterable[Fields]) -> None:
        """Report the results of loads."""
        for batch in batches_of(items):
            self._call_in_turn("fill", header | {"items": batch})

    def _get_and_wait(self, body: Fields) -> Fields:
        place = object()
        try:
            self._waiting.add(place)
            return self._call("get", body | {"wait": True})
        finally:
            self._waiting.discard(place)

    def _call_in_turn(self, operation: str, body: Fields) -> Fields:
        turn: Future[None] = Future()
        try:
            with self._lock:
                self._turns[turn] = None
                must_wait = len(self._turns) > MAX_CALLS
            if must_wait and not wait_for(turn, QUEUE_TIMEOUT):
                return {}
            return self._call(operation, body)
        finally:
            with self._lock:
                self._turns.pop(turn, None)
                following = next(itertools.islice(self._turns, MAX_CALLS - 1, None), None)
                if following and not following.done():
                    following.set_result(None)

    def _call(self, operation: str, body: Fields) -> Fields:
        try:
            return self._send(operation, body)
        except KlatchError:
            return {}  # the client has logged an outage


def item_of(key: str, signed: Data, tags: Sequence[str], ttl: float) -> Fields:
    """Return the item of a fill or a put. A value that cannot be shared is replaced by its digest."""
    item: Fields = {"key": key, "ttlMs": max(1, int(1000 * ttl))}
    if len(tags) <= MAX_TAGS:
        item["tags"] = tags
        if isinstance(signed, int):
            return item | {"integer": signed}
        if len(signed) <= MAX_VALUE_BYTES:
            return item | {"value": base64.b64encode(signed).decode()}
    digest = hashlib.sha256(b"%d" % signed if isinstance(signed, int) else signed).digest()
    return item | {"digest": base64.b64encode(digest).decode()}


def batches_of(items: Iterable[Fields]) -> Iterator[list[Fields]]:
    """Split items into lists that each fit into one call."""
    batch: list[Fields] = []
    size = 0
    for item in items:
        item_size = 150 + len(item.get("value", "")) + 25 * len(item.get("tags", ()))
        if len(batch) == MAX_KEYS or (batch and size + item_size > MAX_BATCH_BYTES):
            yield batch
            batch = []
            size = 0
        batch.append(item)
        size += item_size
    if batch:
        yield batch
