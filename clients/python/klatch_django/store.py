"""The session engine: it turns what a request did to its session into one change."""

import logging
import secrets
import time
from datetime import datetime
from typing import Any
from urllib.parse import quote

from asgiref.sync import sync_to_async
from django.contrib.auth import SESSION_KEY as USER_KEY
from django.contrib.sessions.backends.base import CreateError, SessionBase, UpdateError
from django.core.signing import JSONSerializer, Signer

from .client import KlatchError, SessionGone, to_json
from .conf import get_client, get_options
from .remote import RemoteSession

EXPIRY_KEY = "_session_expiry"
MAX_DRAWS = 16  # of a key, while a server of the store is down

logger = logging.getLogger("klatch")


class SessionEnded(KlatchError, UpdateError):
    """The session has ended before it could be saved."""


def logout_everywhere(user: object) -> None:
    """End all sessions of a user, given by primary key or by the name that KLATCH["USER"] returns."""
    name = str(getattr(user, "pk", user))
    get_client().call(f"DELETE /v1/users/{quote(name, safe='')}/sessions", name, {}, logout=True)


class SessionStore(SessionBase):
    """A session in klatch. As in Django's own engines, the asynchronous methods do their I/O in a thread."""

    _session_key: str | None

    def __init__(self, session_key: str | None = None) -> None:
        self.remote = RemoteSession(session_key)
        super().__init__(self.remote.secret)
        self.read_error: KlatchError | None = None
        self.expiry_changed = False
        self._in_request = False
        self._prefetched = False
        self._saved: dict[Any, str | bytes] = {}  # fingerprints of the stored attributes
        self._assigned: set[Any] = set()
        self._flags: dict[str, bool] = {}  # for the next change

    def begin(self, version: str | None, lock: bool) -> None:
        """Start a request. The caller must commit, and unlock the remote session."""
        self._in_request = True
        self.remote.version = version
        if lock:
            self.remote.lock()
            self._prefetched = True

    def load(self) -> dict[str, Any]:
        if self.read_error:
            raise self.read_error
        if not self._prefetched:
            try:
                self.remote.read()
            except KlatchError as error:
                if self._in_request:
                    self.read_error = error
                raise
        self._prefetched = False
        if not self.remote.state:
            self._session_key = None
        attributes = self._deserialize(self.remote.state.get("attributes", {}))
        if not hasattr(self, "_session_cache"):
            self._saved = self._fingerprints(attributes)
        return attributes

    async def aload(self) -> dict[str, Any]:
        return self.load() if self._prefetched else await super().aload()

    def exists(self, session_key: str | None) -> bool:
        other = RemoteSession(session_key)
        other.read(passive=True)
        return bool(other.state) and not other.replaced

    # An assignment is sent even if the value is the same, because another request may have changed it meanwhile.

    def __setitem__(self, key: str, value: Any) -> None:
        super().__setitem__(key, value)
        self._assigned.add(key)
        if key == USER_KEY:  # Django does not cycle the key when a user logs in again
            self._ensure_fresh_key()

    async def aset(self, key: str, value: Any) -> None:
        await self._aget_session()
        if key == USER_KEY:
            await sync_to_async(self._ensure_fresh_key)()
        self[key] = value

    def update(self, dict_: Any) -> None:
        values = dict(dict_)
        super().update(values)
        self._assigned.update(values.keys() - {USER_KEY})  # copying the user back is no login

    async def aupdate(self, dict_: Any) -> None:
        await self._aget_session()
        self.update(dict_)

    def _ensure_fresh_key(self) -> None:
        if self.session_key == self.remote.secret and not self.remote.issued:
            self._session_key = self._get_new_session_key()

    def _get_new_session_key(self) -> str:
        for _ in range(MAX_DRAWS):
            key = secrets.token_hex(16)
            if get_client().can_store(key):
                break
        return key

    def clear(self) -> None:
        super().clear()
        self._flags["clear"] = True

    def cycle_key(self) -> None:
        """Replace the key. In a request, this is saved together with the login that usually follows."""
        self._get_session()
        self._session_key = self._get_new_session_key()
        self.modified = True
        if not self._in_request:
            self.save()

    async def acycle_key(self) -> None:
        await sync_to_async(self.cycle_key)()

    def logout_others(self) -> None:
        """End the user's other sessions, and cycle the key of this one."""
        self._flags["logoutOthers"] = True
        self.cycle_key()

    def create(self) -> None:
        if self._in_request and self.accessed and self.remote.state.get("user"):
            self.cycle_key()  # a copy of the session would survive a logout
            self.save()
            return
        self._session_key = None
        self.save(must_create=True)
        self.modified = True

    def save(self, must_create: bool = False) -> None:
        if must_create:
            if self.exists(self.session_key):
                raise CreateError
            self._get_session(no_load=True)
            self.remote.unlock()
            self.remote = RemoteSession(None)
        self.commit(force=True, last=False)

    def commit(self, force: bool, last: bool) -> None:
        """Save what has changed. With force, write even if nothing has. last means that the lock may be released."""
        attributes = self._get_session()
        if self.read_error:
            raise self.read_error
        if not self.remote.state and self.session_key and self.session_key == self.remote.secret:
            if self.remote.deleted:
                if last:
                    return
                raise SessionEnded("session-gone", "The session was deleted.", 409)
            self.load()  # clear() skips it, and a key that came from a cookie must never name a new session
        current = self._fingerprints(attributes, strict=self.modified or not last)
        if not (force or self._is_pending() or current != self._saved):
            return
        if self.get_expiry_age() <= 0:
            self.flush()
            return
        before = self.remote.state
        change = self._change(current)
        try:
            self.remote.write(change, release=last)
            if before and before["created"] != self.remote.state["created"]:
                # The session had ended, as after logout_everywhere, so the login has started an empty one.
                self.remote.write({"attributes": self._serialize(attributes)})
        except SessionGone as error:
            raise SessionEnded(*error.args) from None
        self.expiry_changed |= "idle" in change
        self._prefetched = False
        self._saved = current
        self._assigned.clear()
        self._flags.clear()

    def _is_pending(self) -> bool:
        return bool(self._assigned or self._flags) or self.session_key != self.remote.secret

    def _change(self, current: dict[Any, str | bytes]) -> dict[str, Any]:
        """Return the API's change object, given the current fingerprints."""
        change: dict[str, Any] = dict(self._flags)
        if not self.remote.state:
            change["clear"] = True
        saved = {} if "clear" in change else self._saved
        change["delete"] = [str(key) for key in (saved.keys() | self._assigned) - current.keys()]
        change["attributes"] = self._serialize(
            {key: self[key] for key in current if key in self._assigned or current[key] != saved.get(key)}
        )
        name = get_options()["USER"](self._session)
        user = "" if name is None else str(name)
        if user != self.remote.state.get("user", "") or USER_KEY in self._assigned:
            change["user"] = user
        login = bool(change.get("user"))
        if login:
            self._ensure_fresh_key()
        if self._get_or_create_session_key() != self.remote.secret:
            change["secret"] = self.session_key
        if login or "clear" in change or current.get(EXPIRY_KEY) != saved.get(EXPIRY_KEY):
            change |= self._timeouts(login)
        return change

    def _timeouts(self, login: bool) -> dict[str, Any]:
        age = int(self.get_expiry_age())
        if not isinstance(self.get(EXPIRY_KEY), str | datetime):
            return {"idle": age, "absolute": "default"}
        # set_expiry was given a date, but the absolute timeout counts from the login or else the creation.
        elapsed = 0.0
        if self.remote.state and not login:
            start = self.remote.state.get("loggedIn") or self.remote.state["created"]
            elapsed = time.time() - datetime.fromisoformat(start).timestamp()
        return {"idle": age, "absolute": age + max(0, int(elapsed))}

    def delete(self, session_key: str | None = None) -> None:
        if session_key in (None, self.session_key):
            self.remote.delete()
            self.read_error = None
            self._session_key = self.remote.secret  # cancels cycle_key
        elif session_key == self.remote.secret:  # the key before cycle_key
            self.remote.delete()
        else:
            RemoteSession(session_key).delete()

    @classmethod
    def clear_expired(cls) -> None:
        """Do nothing, because klatch removes expired sessions."""

    def _fingerprints(self, attributes: dict[str, Any], strict: bool = True) -> dict[Any, str | bytes]:
        """Return an immutable form of each value, which reveals changes in place."""
        fingerprints = {}
        for key in attributes:
            try:
                value = self._serialize({key: attributes[key]})[key]
                fingerprints[key] = value if type(value) is str else to_json(value).encode()
            except (TypeError, ValueError) as error:
                if strict or key not in self._saved:
                    raise
                # Views decorate what they have read, as with model instances, and rely on Django not saving it.
                logger.warning("Ignoring a change in place to the session attribute %r: %s", key, error)
                fingerprints[key] = self._saved[key]
        return fingerprints

    def _serialize(self, attributes: dict[str, Any]) -> dict[str, Any]:
        """Return JSON values. The output of a custom serializer is signed, because loading it may run code."""
        if self.serializer is JSONSerializer:
            return attributes
        signer = Signer(salt=self.key_salt)
        return {key: signer.sign_object({key: value}, self.serializer) for key, value in attributes.items()}

    def _deserialize(self, stored: dict[str, Any]) -> dict[str, Any]:
        if self.serializer is JSONSerializer:
            return stored
        signer = Signer(salt=self.key_salt)
        attributes: dict[str, Any] = {}
        for key, value in stored.items():
            try:
                attributes |= signer.unsign_object(value, self.serializer)
            except Exception as error:  # a serializer may raise anything
                logger.warning("Ignoring the unreadable session attribute %r: %s", key, type(error).__name__)
        return attributes
