"""A stand-in for a cluster, so that an application's tests need no node."""

import itertools
import time
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any
from urllib.parse import unquote

from ..client import Client, Response, SessionGone, to_json
from ..client.cluster import Settings, logger
from ..session.remote import id_of
from ..session.snapshot import Fields, apply_change


class MemoryClient(Client):
    """Keeps sessions in a dictionary.

    It does not model concurrent requests: each lock is granted at once, and no save ever conflicts.
    """

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self._sessions: dict[str, Fields] = {}  # by ID
        self._tokens: dict[str, str] = {}  # the user of each remember token, by the token's ID
        self._versions = itertools.count(1)
        logger.warning("klatch: sessions are in this process's memory, which is only fit for tests")

    def start(self) -> None:
        """Do nothing, because there are no nodes to discover or probe."""

    def health(self) -> dict[str, Any]:
        return {"available": True, "nodes": [], **self._counters}

    def call(self, route: str, key: str, headers: Mapping[str, str | None], body: Any = None, **_: Any) -> Response:
        with self._lock:
            self._sessions = {id_: each for id_, each in self._sessions.items() if each["deadline"] > time.time()}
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
                self._revoke(user)
            case "DELETE", "sessions", other:
                self._delete(other)
            case "DELETE", "session":
                return self._delete(own)
            case "GET", "sessions", other:
                return self._find(other, query)
            case "POST", "listeners", _, "claims":
                return {"gone": [other for other in body["sessions"] if other not in self._sessions]}
            case "PUT", "session", "remember":
                session = self._find(own, "passive")
                session["token"] = id_of(body["token"])
                self._tokens[session["token"]] = session["user"]
            case "GET", "remember":
                if own not in self._tokens:
                    raise SessionGone("session-gone", "the token has ended", 409)
                return {"user": self._tokens[own]}
            case "DELETE", "remember":
                self._tokens.pop(own, None)
        return {}

    def _revoke(self, user: str) -> None:
        self._sessions = {id_: session for id_, session in self._sessions.items() if session["user"] != user}
        self._tokens = {token: owner for token, owner in self._tokens.items() if owner != user}

    def _delete(self, session_id: str) -> Fields:
        session = self._sessions.pop(session_id, {})
        self._tokens.pop(session.get("token"), None)
        return session

    def _find(self, session_id: str, query: str) -> Fields:
        session = self._sessions.get(session_id)
        if not session:
            raise SessionGone("session-gone", "the session has ended", 409)
        if query != "passive":
            _touch(session)
        return session

    def _issue(self, old: Fields, change: Fields) -> Fields:
        if change.get("logoutOthers"):
            self._revoke(change["user"])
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
