"""The calls that one request makes for its session."""

import base64
import contextlib
import hashlib
import json
import logging
import re
import secrets
import time
from collections.abc import Callable
from typing import Any

from ..client import LOCK_WAIT, Client, KlatchError, Response, SessionGone
from .action import BUSY, Action
from .locks import LOCK_TTL, REQUEST, Lock, Locks

# Seconds for which a request can count on the nodes to remember that a logout was its own. They remember for a minute.
LOGOUT_MEMORY = 55

_SECRET = re.compile(r"[A-Za-z0-9_-]{22,128}")

logger = logging.getLogger("klatch")


def secret_of(key: str, site: str = "") -> str:
    """Return the API's secret for a session key, which is the value in the cookie.

    The key is hashed if there is a site, or if the API would refuse its format, as that of an imported key.
    """
    if site:
        return hashlib.sha256(json.dumps([site, key]).encode()).hexdigest()
    return key if _SECRET.fullmatch(key) else hashlib.sha256(ascii(key).encode()).hexdigest()


def id_of(secret: str) -> str:
    """Return the API's ID of the session that has a secret."""
    return base64.urlsafe_b64encode(hashlib.sha256(secret.encode()).digest()[:20]).decode().rstrip("=")


class RemoteSession:
    """A session in the cluster, as one request has last seen it. save, create and rotate return the new state."""

    # In Django, the name that KLATCH["SITE"] returns. It is hashed into the secret, so that sites share no sessions.
    site = ""
    passive = True  # if True, only a save resets the session's idle timeout, and a read or a lock does not
    optional = False  # if True, a read or a lock tries each address only once
    lock_wait = LOCK_WAIT  # seconds for which a call waits if another request holds the session's lock
    defers_wait = False  # if True, a read that finds the turn busy returns at once, and the next read waits

    def __init__(
        self, get_client: Callable[[], Client], application: str, key: str | None, locks: Locks | None = None
    ) -> None:
        self.application = application  # the value of the header Klatch-Application
        self.get_client = get_client  # a function, because a forked child needs a client of its own
        # The latest Klatch-Proof header that a node has sent to this request. Later calls send it back, to show which
        # session and user the request has read. With that, a node can refuse a login that would undo another request's
        # logout. _reset leaves it alone, because it is still needed after the session key changes.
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
        # The key had been replaced before this request first read it. The request sees at most the old CSRF tokens.
        self.is_late = False
        self.issued = False  # this request has created the session, or has rotated its key
        self.revoked = False  # this request has ended all sessions of the user
        self.is_busy = False  # state is from a load that has found the turn busy, and has not been repeated yet
        self._secret: str | None = None
        self._hidden = False
        self._prefetched = False  # state was fetched under the lock, so the next read needs no call
        self._deleted_at: float | None = None

    @property
    def listed_id(self) -> str:
        """The ID that the user's list has. After a double click on a login, two keys can name that session."""
        return (self.state or {}).get("forwardedTo") or id_of(self.secret)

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
        """Whether self.state is known to be the latest stored state.

        It is if the request holds the session's lock, and has not since saved through another RemoteSession, such as
        that of a second SessionStore in Django.
        """
        lock = self.locks.get(self.secret)
        return bool(lock and self.state) and lock.version == self.version

    def read(self) -> None:
        """Fetch the session into self.state.

        Make no call if lock() or prefetch() has just fetched it, or if lock() has found it ended.
        """
        if self._hidden or (self._prefetched and self.is_latest):
            self._prefetched = False
            return
        if self.is_busy:
            self._wait_for_turn()
            return
        had_session = bool(self.state) and not self.is_late
        try:
            response = self._load()
        except SessionGone as error:
            self.state = {}
            self.replaced = error.replaced
        else:
            state = response.fields()
            self._verify(state)
            self._accept(state, response)
            self.is_busy = response.turn == BUSY
        self.is_late = self.replaced and not had_session
        if self.is_busy and not self.defers_wait:
            self._wait_for_turn()

    def lock(self, holder: object) -> None:
        """Take the session's lock for holder, a locked block or REQUEST. The next read() gives the latest state.

        If the session has ended, or its key has been rotated, there is nothing to lock. In that case, raise KlatchError
        if the request has already read the session. If it has not, let it go on without a session.
        """
        self._take_turn()
        if self.locks.join(self.secret, holder):
            return
        try:
            response = self._call("POST /v1/session/lock" + self._query, {"ttl": LOCK_TTL})
        except KlatchError as error:
            has_ended = isinstance(error, SessionGone) or error.code == "session-replaced"
            if self.state or not has_ended:
                raise
            if error.code == "session-replaced":
                return  # leave the rest to read(), which finds the CSRF tokens that a double-clicked login needs
            self._hidden = True
            self.state = {}
            self.replaced = self.is_late = error.replaced
            return
        granted = response.fields()
        self._verify(granted.get("session", {}))
        self.locks.add(Lock(self.get_client(), self.application, self.secret, granted["token"]), holder)
        self._accept(granted["session"], response)
        self._prefetched = True

    def prefetch(self) -> None:
        """Fetch the state under the lock, so that the next read needs no call."""
        self.read()
        self._prefetched = True

    def rewind(self, earlier: RemoteSession) -> None:
        """Go back to the state that this object had before it took the lock.

        earlier is a copy of this object from that time. The changes that the request made before the lock are based on
        that state, and a save must compare them with it. Suppose that another request has since changed the user or the
        timeout. Compared with the latest state, this request's old value would look like a change, and its save would
        undo the other request's.
        """
        self.state = earlier.state
        self.version = earlier.version
        self.proof = earlier.proof
        self._prefetched = False

    def save(self, change: dict[str, Any], ending: object) -> dict[str, Any]:
        """Save a change, and keep the session key.

        ending says what ends with this save: REQUEST for the whole request, a locked block, or None for neither. If
        nothing but ending needs the session's lock, the save also releases the lock.

        The request's last save is followed by a response, which gives the browser the new version in a cookie. No node
        serves an older state to a request with that cookie. After any other save, the browser may not get the cookie,
        so the flag "confirm" makes the call wait until no node can serve the older state.
        """
        flags = [] if ending is REQUEST else ["confirm"]
        lock = self.locks.get(self.secret)
        if lock and lock.is_held_only_by(ending):
            flags.append("release")
        if change.get("user"):
            change = change | {"keepSecret": True}
        query = "?" + "&".join(flags) if flags else ""
        response = self._write("POST /v1/session/save" + query, change, is_last=ending is REQUEST)
        self._accept(json.loads(response.body), response)
        if "release" in flags:
            self.locks.forget(self.secret)
        return self.state

    def dry_run(self, change: dict[str, Any]) -> set[str]:
        """Have the node validate a change under the lock, without saving it.

        Return the names of the attributes that a real save would have set or deleted.
        """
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
        the web request's framework, method, route and status. If the creation loses to a concurrent login, the node
        uses them to decide whether the page is still served.
        """
        # The key in the browser's cookie is "dead" if a read has found no session for it. The cause may be a login in
        # another tab, which has just replaced the key. So send the dead key along. The node can then refuse to create a
        # session, whose cookie would overwrite the login's.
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

        The old key is sent even if its session has ended, so that the node can recognize two logins from one browser,
        as when a form is submitted twice. If the second login exceeds the limit of sessions per user, the node then
        evicts the first login's session, and not that of another device.
        """
        if not self.key or (self.is_deleted and not change.get("user")):
            self._issue("POST /v1/sessions", key, change, with_key=False)
            return self.state
        if "user" not in change:
            # No user is named, but this may still be a login: a view may rotate first, and assign the user
            # afterwards. Tell the node so, because it refuses a plain rotation if the key has just been replaced, as
            # when a login form is submitted twice.
            change = change | {"login": True}
        lock = self.locks.get(self.secret)
        self._issue("POST /v1/session/rotate", key, change, with_key=True)
        # If the request held the lock, the node has moved it to the new key. Release it now: no other request knows the
        # new key yet, so none can interfere.
        if lock:
            self.locks.forget(lock.secret)
            lock.secret = self.secret
            self._share_with(lock)
            lock.release()
        return self.state

    def remember(self, body: dict[str, Any]) -> None:
        """Link the session to a remember token. With "idle" in the body, create that token first."""
        self._call("PUT /v1/session/remember", body)

    def delete(self) -> str:
        """End the session and its lock.

        Return the session's last version. That is an empty string if the session had already ended, or if another
        request had rotated or locked it.
        """
        action = self._action()
        response = self._call("DELETE /v1/session", logout=True, more=action and action.headers())
        if action:
            action.keep_ticket(response)
        self.record_deletion()
        return response.last_version

    def record_deletion(self) -> None:
        """Note that a call of this request has ended the session."""
        self.state = {}
        self._deleted_at = time.monotonic()
        self.locks.forget(self.secret)

    def forget_old_logout(self) -> None:
        """Forget the Klatch-Proof if this object has ended its session more than LOGOUT_MEMORY seconds ago.

        A WebSocket may log out, and log in again an hour later. The old proof would show that it had read the ended
        session. The nodes remember for only a minute who ended a session, so they would assume that someone else did,
        and refuse the login for undoing that logout. A login without a proof is not checked in this way.
        """
        if self.is_deleted and time.monotonic() - self._deleted_at > LOGOUT_MEMORY:
            self.proof = None

    @property
    def _query(self) -> str:
        return "?passive" if self.passive else ""

    def _action(self) -> Action | None:
        """Return the request's action, if this is its session."""
        action = self.locks.action
        return action if action and action.is_for(self.key, self.secret) else None

    def _load(self) -> Response:
        """Fetch the session. An action's first load also asks for the turn."""
        route = "GET /v1/session" + self._query
        action = self._action()
        if not action or not action.may_ask or self.state is not None:
            return self._call(route)
        response = self._call(route, more=action.ask(self.get_client(), self.application))
        action.keep_ticket(response)
        return response

    def _take_turn(self) -> None:
        """Take the turn before the lock, so that an unlocked action waits for this one instead of losing to it."""
        action = self._action()
        if action and action.may_ask and self.state is None:
            with contextlib.suppress(SessionGone):  # the lock finds that too
                if (response := self._load()).turn == BUSY:
                    headers = self._headers() | {"Klatch-Proof": response.proof}
                    action.wait(self.get_client(), "GET /v1/session" + self._query, headers)
        self.locks.forgo_turn()

    def _wait_for_turn(self) -> None:
        """Repeat the load when the turn is free. After any failure, self.state stays that of the first load."""
        self.is_busy = False
        if response := self.locks.action.wait(self.get_client(), "GET /v1/session" + self._query, self._headers()):
            state = response.fields()
            with contextlib.suppress(KlatchError):
                self._verify(state)
                self._accept(state, response)

    def _issue(self, route: str, key: str, change: dict[str, Any], with_key: bool, first_visit: bool = False) -> None:
        response = self._write(route, change | {"secret": secret_of(key, self.site)}, with_key, first_visit)
        self._reset(key)
        self.issued = True
        self._accept(json.loads(response.body), response)

    def _write(
        self,
        route: str,
        change: dict[str, Any],
        with_key: bool = True,
        first_visit: bool = False,
        is_last: bool = False,
    ) -> Response:
        headers = self._headers() if with_key else {"Klatch-Application": self.application, "Klatch-Proof": self.proof}
        prefer = "return=minimal, first-visit" if first_visit else "return=minimal"
        headers |= {"Idempotency-Key": secrets.token_hex(16), "Prefer": prefer}
        logout = change.get("user") == "" or "logoutOthers" in change
        secret = headers.get("Klatch-Session") or change["secret"]
        action = None if route == "POST /v1/sessions" else self._action()  # a creation leaves the turn as it is
        if action:
            headers |= action.headers(is_last)
        response = self.get_client().call(route, secret, headers, change, wait=self.lock_wait, logout=logout)
        if action:
            action.keep_ticket(response)
        return response

    def _call(
        self, route: str, body: object = None, logout: bool = False, more: dict[str, str | None] | None = None
    ) -> Response:
        options = {"wait": self.lock_wait, "logout": logout, "optional": self.optional}
        return self.get_client().call(route, self.secret, self._headers() | (more or {}), body, **options)

    def _headers(self) -> dict[str, str | None]:
        lock = self.locks.get(self.secret)
        return {
            "Klatch-Application": self.application,
            "Klatch-Session": self.secret,
            "Klatch-After": lock.version if lock else self.version,
            "Klatch-Proof": self.proof,
            "Klatch-Lock": lock.token if lock else None,
        }

    def _verify(self, state: dict[str, Any]) -> None:
        """Raise KlatchError if a response has another session than the one that was asked for.

        The ID in the response must be the one derived from the secret that was sent. That is true even just after a
        rotation, because a read with the old key returns the old ID.
        """
        if state.get("id") == id_of(self.secret):
            return
        # The connection may be delivering each response to the wrong request, in which case its later responses would
        # be wrong too. It is not known here which connection that was, so close them all.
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
        self.is_busy = False
        self._prefetched = False
        if lock := self.locks.get(self.secret):
            self._share_with(lock)
        if warning := state.get("warning"):
            self.get_client().log_conflict(warning)

    def _share_with(self, lock: Lock) -> None:
        lock.version = self.version
        lock.proof = self.proof
