"""The calls that one request makes for its session."""

import contextlib
import json
import re
import secrets
import threading
from typing import Any

from .client import KlatchError, Response, SessionGone
from .conf import get_client

LOCK_TTL = 5
LOCK_RENEWAL = 1.5

_SECRET = re.compile(r"[A-Za-z0-9_-]{22,128}")


class RemoteSession:
    """A session in the cluster, as one request has last seen it."""

    def __init__(self, secret: str | None) -> None:
        self.secret = secret if secret and _SECRET.fullmatch(secret) else None
        self.version: str | None = None
        self.state: dict[str, Any] = {}  # the API's session object; empty if there is none
        self.replaced = False  # another request has rotated the secret
        self.issued = False  # this request has made the secret
        self.written = False
        self.deleted = False
        self.lock_token: str | None = None
        self._proof: str | None = None
        self._unlocked: threading.Event | None = None

    def read(self, passive: bool = False) -> None:
        """Fetch the state. A passive read does not count as activity."""
        if not self.secret:
            return
        try:
            response = self._call("GET /v1/session?passive" if passive else "GET /v1/session")
        except SessionGone as error:
            self.state = {}
            self.replaced = error.replaced
        else:
            self._accept(json.loads(response.body), response.proof)

    def lock(self) -> None:
        """Fetch the state, and hold the session's lock until unlock is called."""
        if not self.secret:
            return
        try:
            response = self._call("POST /v1/session/lock", {"ttl": f"{LOCK_TTL}s"})
        except KlatchError as error:
            if not isinstance(error, SessionGone) and error.name != "session-replaced":
                raise
            self.read()  # there is nothing that this request could change
            return
        granted = json.loads(response.body)
        self._accept(granted["session"], response.proof)
        self.lock_token = granted["token"]
        self._unlocked = threading.Event()
        threading.Thread(target=self._renew, args=[self._unlocked], name="klatch-lock", daemon=True).start()

    def _renew(self, unlocked: threading.Event) -> None:
        while not unlocked.wait(LOCK_RENEWAL) and self.lock_token:
            with contextlib.suppress(KlatchError):  # if the lock is lost, the save fails
                self._call("PUT /v1/session/lock", {"ttl": f"{LOCK_TTL}s"})

    def unlock(self) -> None:
        """Release the lock, if it is still held."""
        if self._unlocked:
            self._unlocked.set()
        if self.lock_token:
            with contextlib.suppress(KlatchError):  # the lock expires by itself
                self._call("DELETE /v1/session/lock")
            self.lock_token = None

    def write(self, change: dict[str, Any], release: bool = False) -> None:
        """Apply a change. If it has a secret, it creates or rotates the session. release may end the lock early."""
        headers = self._headers() | {"Idempotency-Key": secrets.token_hex(16), "Prefer": "return=minimal"}
        if "seen" in self.state:
            change = change | {"seen": self.state["seen"]}
        if "secret" not in change:
            route = "POST /v1/session/save?release" if release and self.lock_token else "POST /v1/session/save"
        elif self.state or (self.secret and change.get("user")):
            # Even a dead secret lets the per-user limit recognize a login that is repeated.
            route = "POST /v1/session/rotate"
        else:
            # The dead secret lets the node refuse a session whose cookie would overwrite that of a concurrent login.
            route = "POST /v1/sessions"
            if self.deleted:
                del headers["Klatch-Session"]
        logout = change.get("user") == "" or "logoutOthers" in change
        response = get_client().call(route, self.secret or change["secret"], headers, change, logout=logout)
        self._accept(json.loads(response.body), response.proof)
        self.written = True
        if "secret" in change:
            self.secret = change["secret"]
            self.issued = True
            self.unlock()  # no other request knows the new secret
        elif release:
            self.lock_token = None

    def delete(self) -> None:
        """End the session and its lock."""
        if self.secret:
            self._call("DELETE /v1/session", logout=True)
        self.state = {}
        self.deleted = True
        self.lock_token = None
        self._proof = None

    def _call(self, route: str, body: object = None, logout: bool = False) -> Response:
        return get_client().call(route, self.secret or "", self._headers(), body, logout=logout)

    def _headers(self) -> dict[str, str | None]:
        return {
            "Klatch-Session": self.secret,
            "Klatch-After": self.version,
            "Klatch-Proof": self._proof,
            "Klatch-Lock": self.lock_token,
        }

    def _accept(self, state: dict[str, Any], proof: str | None) -> None:
        self.state = state
        self.version = state["version"]
        self.replaced = state.get("replaced", False)
        self._proof = proof
