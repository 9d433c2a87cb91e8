"""The calls that one request makes for its session."""

import base64
import hashlib
import json
import logging
import re
import secrets
import time
from collections.abc import Callable
from typing import Any

from .client import Client, KlatchError, Response, SessionGone
from .locks import LOCK_TTL, REQUEST, Lock, Locks

LOGOUT_MEMORY = 55  # seconds; a little less than the minute for which the nodes remember who has ended a session

_SECRET = re.compile(r"[A-Za-z0-9_-]{22,128}")

logger = logging.getLogger("klatch")


def secret_of(key: str, site: str = "") -> str:
    """Return the API's secret for a session key. A key that the API would refuse, as from an import, is hashed."""
    if site:
        return hashlib.sha256(json.dumps([site, key]).encode()).hexdigest()
    return key if _SECRET.fullmatch(key) else hashlib.sha256(ascii(key).encode()).hexdigest()


def id_of(secret: str) -> str:
    """Return the API's ID of the session that has a secret."""
    return base64.urlsafe_b64encode(hashlib.sha256(secret.encode()).digest()[:20]).decode().rstrip("=")


class RemoteSession:
    """A session in the cluster, as one request has last seen it. save, create and rotate return the new state."""

    # Django's KLATCH["SITE"]; it is hashed into the secret, so that sites share no sessions
    site = ""
    passive = True  # if True, only a save resets the session's idle timeout, and a read or a lock does not

    def __init__(self, get_client: Callable[[], Client], key: str | None, locks: Locks | None = None) -> None:
        self.get_client = get_client  # a function, because a forked child needs a client of its own
        # The latest Klatch-Proof. It shows the nodes which session and user this request has read, so that they can
        # refuse a login that would undo another request's logout. It is kept when the session key changes.
        self.proof: str | None = None
        self.locks = locks or Locks()
        self._reset(key)

    def _reset(self, key: str | None) -> None:
        self.key = key
        self.version: str | None = None
        # The session as a node has last sent it. It is empty if there is no session, and None before the first read.
        self.state: dict[str, Any] | None = None
        self.body = b""  # the response that state was parsed from
        self.replaced = False  # another request has rotated the session key, which is now in its grace period
        self.issued = False  # this request has created the session, or has rotated its key
        self.revoked = False  # this request has ended all sessions of the user
        self._secret: str | None = None
        self._hidden = False
        self._prefetched = False  # state was fetched under the lock, so the next read needs no call
        self._deleted_at: float | None = None

    @property
    def user(self) -> str:
        """The user that the session is bound to, or an empty string."""
        return self.state["user"] if self.state else ""

    @property
    def secret(self) -> str:
        if self._secret is None:
            self._secret = secret_of(self.key, self.site)
        return self._secret

    @property
    def is_deleted(self) -> bool:
        """Whether this request has ended the session."""
        return self._deleted_at is not None

    @property
    def is_latest(self) -> bool:
        """Whether state is certainly current: the request holds the lock, and has not saved through another object."""
        lock = self.locks.get(self.secret)
        return bool(lock and self.state) and lock.version == self.version

    def read(self) -> None:
        """Fetch the state, unless lock has just done so, or has found that the request must see no session."""
        if self._hidden or (self._prefetched and self.is_latest):
            self._prefetched = False
            return
        try:
            response = self._call("GET /v1/session" + self._query)
        except SessionGone as error:
            self.state = {}
            self.replaced = error.replaced
        else:
            state = response.fields()
            self._verify(state)
            self._accept(state, response)

    def lock(self, holder: object) -> None:
        """Take the session's lock, until holder releases it. The next read gives the latest state.

        The session may have ended, or its key may have been rotated. If the request has already read it, raise
        KlatchError. Otherwise the request goes on without a session.
        """
        if self.locks.join(self.secret, holder):
            return
        try:
            response = self._call("POST /v1/session/lock" + self._query, {"ttl": LOCK_TTL})
        except KlatchError as error:
            has_ended = isinstance(error, SessionGone) or error.code == "session-replaced"
            if self.state or not has_ended:
                raise
            # In its grace period, an old key can still read, but cannot lock. Hide its session, or a visitor could
            # rotate his key, and then spend the old key's credit again and again on a locked path.
            self._hidden = True
            self.state = {}
            self.replaced = error.code == "session-replaced" or error.replaced
            return
        granted = response.fields()
        self._verify(granted.get("session", {}))
        self.locks.add(Lock(self.get_client(), self.secret, granted["token"]), holder)
        self._accept(granted["session"], response)
        self._prefetched = True

    def prefetch(self) -> None:
        """Fetch the state under the lock, so that the next read needs no call."""
        self.read()
        self._prefetched = True

    def rewind(self, earlier: "RemoteSession") -> None:
        """Go back to the state that this object had before it took the lock.

        The request's earlier changes are based on that state. If they were compared with the latest one, a user or
        timeout that another request has changed would look like this request's change, and the save would undo it.
        """
        self.state = earlier.state
        self.version = earlier.version
        self.proof = earlier.proof
        self._prefetched = False

    def save(self, change: dict[str, Any], ending: object) -> dict[str, Any]:
        """Save a change, and keep the session key.

        ending is REQUEST if this is the request's last save, a block if it is that block's last save, and otherwise
        None. A last save also releases the lock, if nothing else holds it.

        After the request's last save, the response gives the browser the new version in a cookie, so no node serves it
        an older state. Any other save cannot count on that, and waits until all nodes have confirmed the change.
        """
        flags = [] if ending is REQUEST else ["confirm"]
        lock = self.locks.get(self.secret)
        if lock and lock.is_held_only_by(ending):
            flags.append("release")
        if change.get("user"):
            change = change | {"keepSecret": True}
        query = "?" + "&".join(flags) if flags else ""
        response = self._write("POST /v1/session/save" + query, change)
        self._accept(json.loads(response.body), response)
        if "release" in flags:
            self.locks.forget(self.secret)
        return self.state

    def dry_run(self, change: dict[str, Any]) -> set[str]:
        """Validate a change under the lock, and return the names of the attributes that it may write."""
        snapshot = change["snapshot"] | {"dryRun": True}
        result = self._write("POST /v1/session/save", change | {"snapshot": snapshot}).fields()
        if warning := result.get("warning"):
            self.get_client().log_conflict(warning)
        return set(result["keep"])

    def create(
        self, key: str, change: dict[str, Any], first_visit: bool = False, request: dict[str, Any] | None = None
    ) -> dict[str, Any]:
        """Create a session under key, and use it from now on. Any earlier session stays as it is.

        With first_visit, the nodes end the session early if space is scarce and its guest does not return. request has
        the framework, method, route and status of the web request.
        """
        # The browser's cookie may name no session because a login in another tab has just replaced it. Send that dead
        # key along, so that the node can refuse a new session whose cookie would overwrite the login's.
        has_dead_key = self.state == {} and key != self.key
        if has_dead_key and change.get("user"):
            return self.rotate(key, change)
        with_key = has_dead_key and not self.is_deleted
        if with_key and request:
            change = change | {"snapshot": {"version": "0", "attributes": {}} | request}
        self._issue("POST /v1/sessions", key, change, with_key, first_visit)
        return self.state

    def rotate(self, key: str, change: dict[str, Any]) -> dict[str, Any]:
        """Move the session to a new key.

        The old key is sent even if its session has ended. If a login form is submitted twice, the node can then evict
        the first login's session, and not that of another device.
        """
        if not self.key or (self.is_deleted and not change.get("user")):
            self._issue("POST /v1/sessions", key, change, with_key=False)
            return self.state
        if "user" not in change:
            # Tell the node that this may be a login. Django's login() rotates first, and assigns the user afterwards.
            change = change | {"login": True}
        lock = self.locks.get(self.secret)
        self._issue("POST /v1/session/rotate", key, change, with_key=True)
        # The lock has moved to the new key. No other request knows that key yet, so the lock can be released.
        if lock:
            self.locks.forget(lock.secret)
            lock.secret = self.secret
            self._share_with(lock)
            lock.release()
        return self.state

    def delete(self) -> str:
        """End the session and its lock.

        Return the session's last version. That is an empty string if the session had already ended, or if another
        request had rotated or locked it.
        """
        response = self._call("DELETE /v1/session", logout=True)
        self.record_deletion()
        return response.last_version

    def record_deletion(self) -> None:
        """Note that a call of this request has ended the session."""
        self.state = {}
        self._deleted_at = time.monotonic()
        self.locks.forget(self.secret)

    def forget_old_logout(self) -> None:
        """Drop the proof if this object's own logout was about a minute ago.

        A WebSocket may log out, and log in again an hour later. By then the nodes have forgotten who logged out. With
        the old proof, they would refuse the login for undoing someone else's logout.
        """
        if self.is_deleted and time.monotonic() - self._deleted_at > LOGOUT_MEMORY:
            self.proof = None

    @property
    def _query(self) -> str:
        return "?passive" if self.passive else ""

    def _issue(self, route: str, key: str, change: dict[str, Any], with_key: bool, first_visit: bool = False) -> None:
        response = self._write(route, change | {"secret": secret_of(key, self.site)}, with_key, first_visit)
        self._reset(key)
        self.issued = True
        self._accept(json.loads(response.body), response)

    def _write(self, route: str, change: dict[str, Any], with_key: bool = True, first_visit: bool = False) -> Response:
        headers = self._headers() if with_key else {"Klatch-Proof": self.proof}
        prefer = "return=minimal, first-visit" if first_visit else "return=minimal"
        headers |= {"Idempotency-Key": secrets.token_hex(16), "Prefer": prefer}
        logout = change.get("user") == "" or "logoutOthers" in change
        secret = headers.get("Klatch-Session") or change["secret"]
        return self.get_client().call(route, secret, headers, change, logout=logout)

    def _call(self, route: str, body: object = None, logout: bool = False) -> Response:
        return self.get_client().call(route, self.secret, self._headers(), body, logout=logout)

    def _headers(self) -> dict[str, str | None]:
        lock = self.locks.get(self.secret)
        return {
            "Klatch-Session": self.secret,
            "Klatch-After": lock.version if lock else self.version,
            "Klatch-Proof": self.proof,
            "Klatch-Lock": lock.token if lock else None,
        }

    def _verify(self, state: dict[str, Any]) -> None:
        """Raise KlatchError if a response has another session than the one that was asked for.

        That also holds in a grace period, in which the old key's session keeps the old ID.
        """
        if state.get("id") == id_of(self.secret):
            return
        # If responses are out of step with requests, each later response on that connection would be wrong too.
        self.get_client().cluster.drop_connections()
        detail = "a response has another session than the one requested; a proxy or another process may have mixed them"
        logger.error("klatch: %s", detail)
        raise KlatchError("wrong-session", detail, 503)

    def _accept(self, state: dict[str, Any], response: Response) -> None:
        self.state = state
        self.body = response.body
        self.version = state["version"]
        self.replaced = state.get("replaced", False)
        self.proof = response.proof or self.proof
        self._prefetched = False
        if lock := self.locks.get(self.secret):
            self._share_with(lock)
        if warning := state.get("warning"):
            self.get_client().log_conflict(warning)

    def _share_with(self, lock: Lock) -> None:
        lock.version = self.version
        lock.proof = self.proof
