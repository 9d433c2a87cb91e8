"""A stand-in for a cluster, so that an application's tests need no node."""

import dataclasses
import threading
import time
from collections.abc import Mapping, Sequence
from typing import Any

from ..client import Client, Response, to_json
from ..client.cluster import Settings, logger
from ..client.handover import HEADER
from . import wire
from .owners import Fields
from .scopes import Scopes
from .values import INTEGERS


@dataclasses.dataclass
class Stored:
    """A value at its owner."""

    content: Fields  # "value" or "integer", and "tags"
    scopes: Sequence[str]
    epoch: int
    expires: float
    op: str  # that has stored it


class MemoryClient(Client):
    """Responds to the calls of caches like a single node."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self._mutex = threading.Lock()
        self._purges: list[Sequence[str]] = []  # the scopes that each epoch has purged, from epoch 1
        self._generations: dict[str, int] = {}
        self._deletions: dict[str, int] = {}  # like _generations, without the purges of writes
        self._values: dict[str, Stored] = {}
        logger.warning("klatch: the caches are only in this process's memory, which is only fit for tests")

    def call(
        self, route: str, key: str, headers: Mapping[str, str | None], body: Any = None, *_: Any, **__: Any
    ) -> Response:
        with self._mutex:
            operation = route.rpartition("/")[2]
            fields = self._handle(operation, wire.unpack(body) if isinstance(body, bytes) else body)
            content = wire.pack(fields) if operation == "get" else to_json(fields).encode()
            check = ""
            if position := headers.get(HEADER):
                purged = self._purged_after(int(position.partition(" ")[0]))
                check = " ".join([str(len(self._purges)), "memory", *(f"{s}={g}" for s, g in purged.items())])
            return Response(200, "", "", content, check=check)

    def _purged_after(self, epoch: int) -> dict[str, int]:
        later = enumerate(self._purges[epoch:], epoch + 1)
        return {scope: generation for generation, scopes in later for scope in scopes}

    def _handle(self, operation: str, body: Fields) -> Fields:
        match operation:
            case "check":
                purged = self._purged_after(body.get("epoch", 0))
                return {"source": "memory", "epoch": len(self._purges), "purged": purged, "reset": "source" not in body}
            case "get":
                return {"items": [self._get(key) for key in body["keys"]]}
            case "invalidate":
                self._purge(body["scopes"], is_delete=True)
            case "fill":
                for item in body["items"]:
                    if ("value" in item or "integer" in item) and not self._find(item["key"]):
                        self._store(body, item, body["since"])
            case "put":
                results = [self._write(body, item) for item in body["items"]]
                return {"epoch": len(self._purges), "items": results}
        return {}

    def _get(self, key: str) -> Fields:
        stored = self._find(key)
        if not stored:
            return {"status": "load", "epoch": len(self._purges)}
        ttl = int(1000 * (stored.expires - time.monotonic()))
        hit = {"status": "hit", "epoch": len(self._purges), "ttlMs": ttl, "private": stored.op != "fill"}
        return hit | stored.content

    def _write(self, body: Fields, item: Fields) -> Fields:
        key = item["key"]
        stored = self._find(key)
        since = body.get("since", -1)
        if all(self._generations.get(scope, 0) <= since for scope in body.get("read", ())):
            since = item.get("missed", since)
        match body["op"]:
            case "delete" | "touch" if "integer" in item and (
                not stored or stored.content.get("integer") != item["integer"]
            ):
                return {"status": "exists" if stored else "missing"}
            case "add" if stored:
                return {"status": "exists"}
            case "deleteLoaded" if stored and stored.op not in ("fill", "put"):
                return {"status": "exists"}
            case "delete" | "deleteLoaded":
                self._purge([key], is_delete=True)
                return {"status": "deleted" if stored else "missing"}
            case "put" if any(self._deletions.get(scope, 0) > since for scope in _scopes_of(body, item)):
                self._purge([key])
                return {"status": "dropped"}
            case "set" | "put" | "add":
                self._store(body, item, self._purge([key]))
                return {"status": "stored"}
        if not stored:
            return {"status": "missing"}
        if body["op"] == "touch":
            stored.expires = time.monotonic() + item["ttlMs"] / 1000
        elif "integer" not in stored.content:
            return {"status": "notInteger"}
        elif stored.content["integer"] + item["integer"] not in INTEGERS:
            return {"status": "overflow"}
        else:
            stored.content["integer"] += item["integer"]
        stored.op = body["op"]
        stored.epoch = self._purge([key])
        return {"status": "stored", "integer": stored.content.get("integer")}

    def _find(self, key: str) -> Stored | None:
        stored = self._values.get(key)
        if not stored:
            return None
        is_purged = any(self._generations.get(scope, 0) > stored.epoch for scope in stored.scopes)
        if is_purged or time.monotonic() >= stored.expires:
            del self._values[key]
            return None
        return stored

    def _store(self, body: Fields, item: Fields, epoch: int) -> None:
        content: Fields = {field: item[field] for field in ("value", "integer", "tags") if field in item}
        expires = time.monotonic() + item["ttlMs"] / 1000
        self._values[item["key"]] = Stored(content, _scopes_of(body, item), epoch, expires, body.get("op", "fill"))

    def _purge(self, scopes: Sequence[str], is_delete: bool = False) -> int:
        self._purges.append(scopes)
        generations = dict.fromkeys(scopes, len(self._purges))
        self._generations |= generations
        if is_delete:
            self._deletions |= generations
        return len(self._purges)


def _scopes_of(body: Fields, item: Fields) -> list[str]:
    return [Scopes(body["application"], body["cache"], str).all, item["key"], *item.get("tags", ())]
