"""The session of Flask and Starlette: when a request saves, rotates the session key, and sets cookies."""

import contextlib
import re
import secrets
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from http import HTTPStatus
from typing import Any
from wsgiref.types import WSGIEnvironment

from ..client.errors import KlatchError
from ..session.action import TURN_METHODS, Action
from ..session.base import MAX_ROUTE_LENGTH, BaseSession, LockedBlock
from ..session.locks import REQUEST
from ..session.observed import Accesses, ObservedDict, unobserved, used_objects
from ..session.remote import RemoteSession
from ..session.snapshot import Fields
from ..session.users import UserSession, end_session, list_sessions, revoke
from .codec import Codec
from .config import Config, User
from .data import SessionDict

# If a session is unchanged, its cookie is set again, to extend its expiry, at most once in this many seconds. A
# hundredth of the session's lifetime is used instead if that is shorter.
RENEWAL_INTERVAL = 60

# The session's version, the Unix time at which the cookie was set, and two flags: ".f" if only a change extends the
# session, and ".b" if the cookie ends with the browser. They spare a request that does not use its session a read.
_VERSION_COOKIE = re.compile(r"([0-9]{1,18})\.([0-9]{1,12})(\.f)?(\.b)?")


class WebSession(BaseSession):
    """The session of a request to Flask or Starlette. After an error, it never saves, and the request must fail.

    For each request, klatch.flask or klatch.asgi calls open() or lets the first use do so, and runs the handler. It
    then runs the function that last_step() returns, sets what cookies() returns, and in any case calls unlock().
    """

    _codec: Codec
    _bookkeeping = frozenset()
    _data_type = SessionDict
    _kept_at_logout: frozenset[str] = frozenset()
    _csrf_keys: tuple[str, ...] = ()  # keys that a login form needs, besides those with "csrf" or "xsrf" in their name
    # False if the cookie lasts until the browser closes
    cookie_expires: bool

    def __init__(self, config: Config, codec: Codec, cookie_name: str, cookies: Mapping[str, str]) -> None:
        self.session_key = cookies.get(cookie_name) or None
        super().__init__(RemoteSession(config.get_client, config.application, self.session_key))
        self.config = config
        self.in_request = True
        self.is_websocket = False
        self._codec = codec
        self._data = self._data_type({}, self._accesses)
        self._is_loaded = False
        self._loading = threading.Lock()
        self._rotation_wanted = False
        self._has_saved = False
        self._has_deleted = False
        self._has_logged_out = False  # the request has removed the session's user, or ended its own session
        # True once the request's last save, or _renew, has found that the session key is still valid. Setting the
        # cookie without that check could overwrite the cookie of a login in another tab.
        self._is_key_confirmed = False
        self._has_responded = False
        self._cookie_name = cookie_name
        self._cookie_time = 0
        self._may_slide = False  # whether any request extends the session, as far as its cookies tell
        self._has_version_cookie = f"{cookie_name}.v" in cookies
        self._cookie_had_expiry = True
        if match := _VERSION_COOKIE.fullmatch(cookies.get(f"{cookie_name}.v", "")):
            self.remote.version = match[1]
            self._cookie_time = int(match[2])
            self._may_slide = not match[3]
            self._cookie_had_expiry = not match[4]

    @property
    def data(self) -> SessionDict:
        """The data, which is loaded on first use."""
        return self._data if self._is_loaded else self._get_data()

    @property
    def is_loaded(self) -> bool:
        return self._is_loaded

    @property
    def modified(self) -> bool:
        return self._data.modified

    @modified.setter
    def modified(self, value: bool) -> None:
        self._data.modified = value

    @property
    def user_name(self) -> str:
        return self.config.user_of(unobserved(self.data))

    def begin_action(self, method: str, path: str, query: bytes, environ: WSGIEnvironment | None) -> None:
        """Let the first load take the session's turn, if the request needs it. unlock() returns the turn."""
        if method in TURN_METHODS and self.session_key and not self.is_websocket:
            self.remote.locks.action = Action(method, path, query.decode("latin-1"), [self.session_key], environ)
            self.remote.locks.action.take_route_from(self._origin)

    def open(self, locked: bool = False) -> None:
        """Load the latest data. With locked, first take the lock for the rest of the request."""
        if locked and self.session_key:
            with self._calling():
                self.remote.lock(REQUEST)
        self._show(self.load())

    def unlock(self) -> None:
        self.remote.locks.release(REQUEST)

    def fail(self, error: KlatchError) -> None:
        """Record the error that fails the request.

        If the session could not be loaded, the error page sees an empty one.
        """
        self.error = error
        self._is_loaded = True

    def last_step(self, status: int) -> Callable[[], None] | None:
        """Return the function that saves or renews the session before a response with that status, or None.

        If a read, lock or save has failed earlier, raise its error again, so that a handler that has swallowed the
        error cannot report a success. That is not needed if the response already has the error's status.
        """
        self.status = status
        if self.error and self.error.status != status:
            raise self.error
        if self.error or self.is_websocket or not self._is_loaded:
            return None
        if self._rotation_wanted or (self._would_save and self._needs_save()):
            return self._save_last
        if not self._would_save or not self.session_key or self.remote.replaced or self.remote.issued:
            return None
        if self._is_outdated() or self._is_renewal_due():
            return self._renew
        return None

    def cookies(self) -> dict[str, str]:
        """Return the cookies for the response, even for an error page. An empty value deletes a cookie.

        After this call, the session key can no longer change, because the browser would not get the new one.
        """
        self._has_responded = True
        name = self._cookie_name
        # If another request has replaced the session key, or the save was dropped, another tab may have logged in. Send
        # no cookies in that case, because they would overwrite that login's.
        if self.remote.replaced or self.lost_race:
            return {}
        if self.session_key and (self._is_key_confirmed or self.remote.issued):
            flags = ("" if self._saves_always else ".f") + ("" if self.cookie_expires else ".b")
            version = f"{self.remote.version}.{int(time.time())}{flags}"
            return {name: self.session_key, f"{name}.v": version}
        if self._has_deleted:
            return {name: "", f"{name}.v": ""}
        if self._has_version_cookie and self._is_loaded and not self.session_key:
            return {f"{name}.v": ""}
        return {}

    def rotate(self) -> None:
        """Make the next save rotate the session key."""
        self._check_writable()
        self._check_rotatable()
        self._get_data()
        self._rotation_wanted = True

    def sessions_of(self, user: User) -> list[UserSession]:
        own = self.session_key and self.remote.listed_id
        return list_sessions(self.remote, self.config.name_of(user), own)

    def logout_session(self, user: User, session_id: str) -> bool:
        listed = next((session for session in self.sessions_of(user) if session.id == session_id), None)
        if listed is None:
            return False
        if listed.current:
            self._log_out()
        else:
            end_session(self.remote, self.config.name_of(user), listed)
        return True

    def logout_everywhere(self, user: User, also: Iterable[str]) -> None:
        # If the session cannot be read, still try to log the user out.
        with contextlib.suppress(KlatchError):
            self._get_data()
        revoke(self.remote, self.config.name_of(user), also)
        if self.remote.revoked:
            self._log_out()

    def logout_others(self) -> None:
        if not self.user_name:
            raise RuntimeError(f"The session has no user: check the login, and the setting {self.config.user_setting}.")
        if not self.session_key:  # the user has only just logged in, and a rotation needs a session
            self._check_rotatable()
            self._save(None, ending=None)
        self.rotate()
        super().logout_others()

    def _check_writable(self) -> None:
        if self.is_websocket:
            raise RuntimeError("A WebSocket cannot save or lock its session. Do that in an HTTP request.")
        if self.error:
            raise self.error

    def _can_set_cookies(self) -> bool:
        return not self._has_responded

    def _check_rotatable(self) -> None:
        if not self._can_set_cookies():
            raise RuntimeError(
                "The session's ID cannot change here, because the browser would not get the new cookie. "
                "Log in during an HTTP request, before its response starts."
            )

    def _needs_save(self) -> bool:
        """Report whether a save would change anything. Many applications assign the same values in each request."""
        data = unobserved(self._data)
        accesses = self._accesses
        if not self.session_key:
            return self._has_content or self._is_late_logout()
        if accesses.cleared:
            return True
        if accesses.written and self.remote.user and self._has_written_user():
            # The request has assigned the user, perhaps the one who was already logged in. Save even if nothing
            # differs, because only the node knows whether that user has just logged out. If so, this request must fail,
            # or its response could set a "remember me" cookie that undoes the logout.
            return True
        keys = accesses.written | used_objects(data, accesses).keys()
        if not keys:
            return False
        used = {key: value for key, value in data.items() if key in keys}
        return any(self._codec.diff(self._snapshot.attributes, used, set(), self._codec.names(keys)).values())

    def _logs_out(self) -> bool:
        """Report whether the request has removed the session's user."""
        return bool(self.remote.user) and not self.user_name

    def _is_late_logout(self) -> bool:
        """Report whether the request has cleared the session just after a login, whose cookie must then be deleted."""
        return self.remote.is_late and self._accesses.cleared and not self._has_content

    def _must_delete(self) -> bool:
        """Report whether the save must delete the session.

        A logout deletes the session if it calls clear() or rotate(), or if it leaves no data. Any other request deletes
        the session only if it calls clear(), and adds nothing afterwards. So a session that is empty only because its
        last flash message was shown is kept, since another tab may be adding to it.
        """
        if self._logs_out():
            return self._needs_new_key() or not self._has_content
        return self._accesses.cleared and not self._has_content

    def _needs_new_key(self) -> bool:
        """Report whether the save must rotate the session key.

        A login rotates the key, because whoever has planted the old cookie would otherwise be logged in too. rotate()
        asks for a rotation. clear() counts as asking too, because many logins begin with it.
        """
        return self._rotation_wanted or self._accesses.cleared or self.user_name not in ("", self.remote.user)

    def _save_last(self) -> None:
        self._save(self.status, REQUEST)
        self._is_key_confirmed = True

    def _save(self, status: int | None, ending: object) -> None:
        self._check_writable()
        if self._logs_out():
            self._has_logged_out = True
        if self._is_late_logout():
            self._delete()
        elif self.session_key and self._must_delete():
            self._end_session()
        # A late request finds no session, and may start one only by logging in. In an application that names no user,
        # rotate() is the sign of a login.
        is_late_login = self.remote.is_late and self._rotation_wanted and not self.remote.is_deleted
        if not self.session_key and not is_late_login:
            self._start_session(ending)
        elif self._rotation_wanted or (self._needs_new_key() and not self.user_name and not self.remote.is_late):
            self._check_rotatable()
            self._rotate({})
        elif self._needs_new_key() and self.user_name:
            self._check_rotatable()
            self._rotate_for_login(*self._csrf_keys)
        else:
            # An ordinary save keeps the session key, and so does a logout that only removes the user. After a double
            # click on "log out", the browser ignores the first response, and so would miss a new cookie. The second
            # request must still find its CSRF token with the old cookie.
            self._update(status, ending)

    def _end_session(self) -> None:
        """Delete the stored session, and decide whether the request's remaining data may move to a new one.

        The data is kept only if the session still had the snapshot's version when it was deleted. The node reports no
        version if another request had ended or locked the session. Without this check, parallel logouts would each copy
        a credit to a new session, or bring back one that a locked request is spending.

        Rotating the key would also move the data, but the nodes would take that for a login. For ten seconds, they
        would then respond with 409 to requests that try to start a session with the old cookie.
        """
        version = self._snapshot.version
        last_version = self._delete()
        if last_version != version:
            self._discard_data()

    def _start_session(self, ending: object) -> None:
        """Create a session for the data, if there is any.

        If the request has logged out, and the data is just what is left over, a failure is only logged. The logout
        itself has succeeded, so the request should not fail.
        """
        if not self._has_content:
            return
        is_optional = self._has_logged_out and not self.user_name
        if is_optional and not self._can_set_cookies():
            return
        try:
            self._create(self._new_key(), first_visit=True, ending=ending)
        except KlatchError as error:
            if not is_optional:
                raise
            error.log()
            self.error = None

    def _log_out(self) -> None:
        self._get_data()
        self._has_logged_out = True
        self._delete()
        self._discard_data()

    def _discard_data(self) -> None:
        kept = {key: value for key, value in unobserved(self._data).items() if key in self._kept_at_logout}
        self._data.clear()
        self._data.update(kept)

    def _delete(self) -> str:
        """End the session, and return its last version, or "" if another request had ended, rotated or locked it."""
        earlier_error = self.error
        with self._calling():
            last_version = self.remote.delete()
        self.error = earlier_error
        self._record_deletion()
        # While `replaced` is set, the response leaves the cookie alone. A logout must delete the cookie, even if
        # another tab has just logged in.
        self.remote.replaced = False
        return last_version

    def _record_deletion(self) -> None:
        super()._record_deletion()
        self._has_deleted = True

    def _record_save(self) -> None:
        super()._record_save()
        self._has_saved = True
        self._rotation_wanted = False

    def _is_outdated(self) -> bool:
        """Report whether the session must be saved although its data is unchanged.

        That is so if the application has a new secret key, or if the stored lifetime is not the configured one, as
        after an import.
        """
        state = self.remote.state
        has_current_key = self._has_saved or self._codec.has_current_key(state.get("attributes", {}))
        return not has_current_key or self._idle() != state["idleSeconds"]

    def _is_renewal_due(self) -> bool:
        if self._has_saved:
            return True
        if not self.cookie_expires and not self.remote.passive:
            return False  # the cookie has no expiry to renew, and the read has already extended the session
        return self._is_cookie_old()

    def _is_cookie_old(self) -> bool:
        interval = min(RENEWAL_INTERVAL, self._idle() // 100)
        return abs(time.time() - self._cookie_time) >= interval

    def _renew(self) -> None:
        """Extend the session's lifetime, and check that its key is still current.

        The response sets the cookie again only if that check succeeds. Ann may have logged in on another tab while this
        page was running, and the old cookie would then overwrite her login.
        """
        try:
            if self._is_outdated():
                self._update(self.status, REQUEST)
            else:
                self.remote.passive = False
                self.remote.read()
        except KlatchError:
            self.error = None  # nothing is lost: serve the page, and let the next request renew the cookie
        else:
            self._is_key_confirmed = bool(self.remote.state)

    def _common_fields(self) -> Fields:
        fields = super()._common_fields()
        if self.remote.is_late:  # the node then drops writes to these keys, and does not fail the request
            fields["bookkeeping"] += self._csrf_keys
        return fields

    def _has_written_user(self) -> bool:
        lookup = Accesses()
        self.config.user_of(ObservedDict(unobserved(self._data), lookup))
        return bool(lookup.read & self._accesses.written)

    def _get_data(self) -> SessionDict:
        if not self._is_loaded:
            # Two threads of a request may get here at once. A second load would undo the first thread's changes.
            with self._loading:
                if not self._is_loaded:
                    self.open()
        return self._data

    def _show(self, data: dict[str, Any]) -> None:
        self._data.refill(data, self._accesses)
        self._is_loaded = True

    def _unload(self) -> None:
        """Do nothing. This is called only after a failed save, whose error in self.error prevents all later saves."""

    def _set_key(self, key: str | None) -> None:
        self.session_key = key

    def _new_key(self) -> str:
        return self._draw_key(lambda: secrets.token_urlsafe(32))

    def _decode(self, state: Fields, accesses: Accesses) -> dict[str, Any] | None:
        if not state or not state["attributes"]:
            return None
        data = self._codec.decode(state["attributes"])
        # None means that the session was saved with another secret key, perhaps by another application. In that case,
        # forget the session key from the cookie, so that this request neither changes nor deletes that session.
        if data is None:
            self.remote = RemoteSession(self.config.get_client, self.config.application, None, self.remote.locks)
        return data

    def _interrupted(self, reason: str, warning: str = "") -> KlatchError:
        self.error = KlatchError("session-interrupted", reason, HTTPStatus.CONFLICT, warning=warning)
        return self.error


class WebBlock(LockedBlock):
    """A locked block in Flask or Starlette."""

    session: WebSession

    def begin(self) -> None:
        session = self.session
        session._check_writable()
        if session.is_loaded and session.session_key and (session._needs_new_key() or session._logs_out()):
            # The request has an unsaved login, rotation or logout, so save that before taking the lock. A login or
            # rotation changes the session key, and the lock must be on the new key. A logout must not wait for the
            # lock.
            session._save(HTTPStatus.OK, ending=None)
        super().begin()


def origin(framework: str, method: str, route: str) -> Fields:
    """Return the fields by which the nodes list a request's conflicts.

    A question mark in the route is replaced, because the nodes would take it for the start of a query string.
    """
    route = "/" + route.removeprefix("/").replace("?", "*")
    return {"framework": framework, "method": method, "route": route[:MAX_ROUTE_LENGTH]}


def error_headers(error: KlatchError) -> dict[str, str]:
    retry = {"Retry-After": "1"} if error.status == HTTPStatus.SERVICE_UNAVAILABLE else {}
    return {"Cache-Control": "no-store"} | retry
