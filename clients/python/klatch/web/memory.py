"""A stand-in for a cluster, so that an application's tests need no node."""

import itertools
import time
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from typing import Any
from urllib.parse import unquote

from ..client import Client, Response, SessionGone, to_json
from ..cluster import Settings, logger
from ..remote import id_of
from ..snapshot import Fields, apply_change


class MemoryClient(Client):
    """Keeps sessions in a dictionary.

    It does not model concurrent requests: each lock is granted at once, and no save ever conflicts.
    """

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self._sessions: dict[str, Fields] = {}  # by ID
        self._versions = itertools.count(1)
        logger.warning("klatch: sessions are in this process's memory, which is only fit for tests")

    def start(self) -> None:
        """Do nothing, because there are no nodes to discover or probe."""

    def health(self) -> dict[str, Any]:
        return {"available": True, "nodes": [], **self._counters}

    def call(self, route: str, key: str, headers: Mapping[str, str | None], body: Any = None, **_: Any) -> Response:
        with self._lock:
            self._keep(lambda session: session["deadline"] > time.time())
            result = self._handle(route, id_of(key), body)
            last_version = result.get("version", "") if route == "DELETE /v1/session" else ""
            return Response(200, "", "", to_json(result).encode(), last_version)

    def _handle(self, route: str, own: str, body: Fields) -> Fields:
        route, _, query = route.partition("?")
        method, path = route.split(" /v1/")
        match method, *map(unquote, path.split("/")):
            case "GET", "session":
                return self._find(own, query)
            case "POST", "session", "lock":
                return {"token": "none", "session": self._find(own, query)}
            case "POST", "session", "save" if body["snapshot"].get("dryRun"):
                return {"keep": [*body["attributes"], *body["delete"]]}
            case "POST", "session", "save":
                return self._save(self._find(own, query), body)
            case ("POST", "sessions") | ("POST", "session", "rotate"):
                return self._issue(self._sessions.pop(own, {}), body)
            case "GET", "users", user, "sessions":
                return {"sessions": [session for session in self._sessions.values() if session["user"] == user]}
            case "DELETE", "users", user, "sessions":
                self._keep(lambda session: session["user"] != user)
            case "DELETE", "sessions", other:
                self._sessions.pop(other, None)
            case "DELETE", "session":
                return self._sessions.pop(own, {})
        return {}

    def _keep(self, wanted: Callable[[Fields], bool]) -> None:
        self._sessions = {session["id"]: session for session in self._sessions.values() if wanted(session)}

    def _find(self, session_id: str, query: str) -> Fields:
        session = self._sessions.get(session_id)
        if not session:
            raise SessionGone("session-gone", "the session has ended", 409)
        if query != "passive":
            _touch(session)
        return session

    def _issue(self, old: Fields, change: Fields) -> Fields:
        if change.get("logoutOthers"):
            self._keep(lambda session: session["user"] != change["user"])
        now = datetime.now(UTC).isoformat()
        session = {"attributes": {}, "created": now, "idleSeconds": 60} | old
        session |= {"id": id_of(change["secret"]), "user": "", "bound": now}
        self._sessions[session["id"]] = session
        return self._save(session, change)

    def _save(self, session: Fields, change: Fields) -> Fields:
        session["attributes"] = apply_change(session["attributes"], change)
        session["user"] = change.get("user", session["user"])
        session["idleSeconds"] = change.get("idle", session["idleSeconds"])
        session["version"] = str(next(self._versions))
        _touch(session)
        return session | {"outcome": "saved", "snapshot": {"version": session["version"]}}


def _touch(session: Fields) -> None:
    session["lastAccess"] = datetime.now(UTC).isoformat()
    session["deadline"] = time.time() + session["idleSeconds"]
