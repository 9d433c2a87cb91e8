"""What an application can do beyond flask.session. Each function that needs a node can raise KlatchError.

A user is one of Flask-Login's user objects, or the ID that KLATCH_USER finds. For Flask-Login, that ID is
user.get_id(), which need not be user.id.
"""

import logging
import reprlib
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from datetime import datetime
from typing import Any, Protocol

import flask
from flask import current_app, sessions
from itsdangerous import Signer

from ..session.base import valid_idle
from ..session.block import Block
from ..session.importing import ImportResult, import_all
from ..session.snapshot import Fields
from ..session.users import UserSession
from ..web.config import User
from ..web.session import WebBlock
from .extension import codec_of, config_of
from .session import USER_KEY, RequestSession, Session

logger = logging.getLogger("klatch")


class LoginUser(Protocol):
    """A user of Flask-Login or Flask-Security."""

    def get_id(self) -> str | None: ...


def lock() -> Block:
    """Return a context manager that holds the session's lock across all servers.

    Entering brings the session up to date, so read its values again inside the block. Leaving saves, even after an
    exception.
    """
    return WebBlock(_state_of(flask.session))


def rotate() -> None:
    """Give the session a new ID at its next save. A login and session.clear() do that by themselves."""
    _state_of(flask.session).rotate()


def sessions_of(user: LoginUser | User) -> list[UserSession]:
    """Return a user's sessions, oldest first."""
    return _caller().sessions_of(_id_of(user))


def logout_session(user: LoginUser | User, session_id: str) -> bool:
    """End a session from sessions_of. Return False if the user has no such session, so the ID may come from a form."""
    return _caller().logout_session(_id_of(user), session_id)


def logout_everywhere(user: LoginUser | User, *, also: Iterable[str] = ()) -> None:
    """End all sessions of a user. If that includes this request's session, the request goes on with an empty one.

    also names other applications in which to end the user's sessions.
    """
    _caller().logout_everywhere(_id_of(user), also)


def logout_others() -> None:
    """End the user's other sessions, and save this one under a new ID. Raise RuntimeError if it has no user."""
    _state_of(flask.session).logout_others()


def health() -> dict[str, Any]:
    """Return this process's view of the cluster without making a call. Keep it out of liveness checks."""
    return config_of(current_app).get_client().health()


def import_sessions(
    source: sessions.SessionInterface,
    expiries: Mapping[str, datetime],
    *,
    progress: Callable[[str], object] = logger.info,
) -> ImportResult:
    """Copy sessions from an interface of Flask-Session, with their IDs, users and remaining lifetimes.

    expiries maps each session's ID to the time at which the old store would drop it. progress receives a line of text
    at the start, and after each batch. An import overwrites nothing, so it can be repeated, but only until the
    application uses klatch: after that, it would bring back the sessions of users who have logged out.

    Raise ValueError for signed cookies, or for an expiry without a time zone.
    """
    if isinstance(source, sessions.SecureCookieSessionInterface):
        raise ValueError("Sessions in signed cookies cannot be imported, because an old cookie would undo a logout.")
    if any(expiry.utcoffset() is None for expiry in expiries.values()):
        raise ValueError("Each expiry needs a time zone. Flask-Session stores UTC, so use expiry.replace(tzinfo=UTC).")
    config = _caller().config
    old_sessions = _read_all(source, expiries)
    return import_all(config.get_client, config.application, old_sessions, len(expiries), progress, config.user_setting)


def _read_all(
    source: sessions.SessionInterface, expiries: Mapping[str, datetime]
) -> Iterator[tuple[str, Fields | None]]:
    """Yield the unexpired sessions in the order of their expiry, so that a per-user limit evicts the oldest."""
    signer = Signer(current_app.secret_key, salt="flask-session", key_derivation="hmac")
    codec = codec_of(current_app)
    altered = set()
    for sid, expiry in sorted(expiries.items(), key=lambda item: item[1]):
        seconds_left = expiry.timestamp() - time.time()
        if seconds_left <= 0:
            continue
        cookie = signer.sign(sid).decode() if source.use_signer else sid
        try:
            data = _read(source, sid, cookie)
            change = {"attributes": codec.encode(data), "idle": valid_idle(seconds_left)}
            if user := config_of(current_app).user_of(data):
                change["user"] = user
            stored = codec.decode(change["attributes"])
            altered.update(str(key) for key in data if stored.get(key) != data[key])
        except Exception as error:  # a serializer may raise anything
            logger.warning("Cannot import a session: %r", error)
            change = None
        yield cookie, change
    if altered:
        logger.warning(
            "Flask's JSON alters some values, for example {7: 1} to {'7': 1}. Check the code that uses these keys: %s",
            reprlib.repr(sorted(altered)),
        )


def _read(source: sessions.SessionInterface, sid: str, cookie: str) -> dict[str, Any]:
    request = current_app.request_class({"HTTP_COOKIE": f"{source.get_cookie_name(current_app)}={cookie}"})
    old = source.open_session(current_app, request)
    if old.sid != sid:
        raise LookupError("the old store does not have it; check the ID and the key prefix")
    return dict(old)


def _id_of(user: LoginUser | User) -> User:
    """Return the ID that KLATCH_USER would find after login_user(user). A value without get_id is returned as is."""
    if not hasattr(user, "get_id"):
        return user
    name = config_of(current_app).user_of({USER_KEY: user.get_id()})
    if not name and config_of(current_app).knows_users:
        raise ValueError(
            "klatch has no name for this user, who is anonymous, or whose get_id() is not what KLATCH_USER looks for. "
            "Pass the ID that KLATCH_USER finds in the session."
        )
    return name


def _state_of(session: sessions.SessionMixin | None) -> RequestSession:
    if not isinstance(session, Session):
        raise RuntimeError("There is no session in klatch: that needs a request, Klatch(app) and a SECRET_KEY.")
    return session.state


def _caller() -> RequestSession:
    """Return the request's session, or an empty one in a command or a worker."""
    if flask.has_request_context():
        return _state_of(flask.session)
    return _state_of(current_app.session_interface.open_session(current_app, current_app.request_class({})))
