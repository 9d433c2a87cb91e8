"""A stand-in for a cluster, so that an application's tests need no node."""

from collections.abc import Mapping
from typing import Any

from ..client import Client, Response, to_json
from ..client.cluster import Settings, logger


class MemoryClient(Client):
    """Records invalidations, and keeps no values. Those stay in the caches of this process."""

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self._purges: list[list[str]] = []  # the scopes that each epoch has invalidated, from epoch 1
        logger.warning("klatch: the caches are only in this process's memory, which is only fit for tests")

    def call(self, route: str, key: str, headers: Mapping[str, str | None], body: Any = None, **_: Any) -> Response:
        with self._lock:
            return Response(200, "", "", to_json(self._handle(route.rpartition("/")[2], body)).encode())

    def _handle(self, operation: str, body: dict[str, Any]) -> dict[str, Any]:
        match operation:
            case "check":
                purged = self._purged_after(body.get("epoch", 0))
                return {"source": "memory", "epoch": len(self._purges), "purged": purged, "reset": "source" not in body}
            case "get":
                return {"items": [{"status": "load"} for _ in body["keys"]]}
            case "invalidate":
                self._purges.append(body["scopes"])
            case "put" if body["afterMiss"]:
                return {"items": [{"epoch": body.get("since")} for _ in body["items"]]}
            case "put":
                self._purges.append([item["key"] for item in body["items"]])
                return {"items": [{"epoch": len(self._purges)} for _ in body["items"]]}
        return {}

    def _purged_after(self, epoch: int) -> dict[str, int]:
        later = enumerate(self._purges[epoch:], epoch + 1)
        return {scope: generation for generation, scopes in later for scope in scopes}
