"""Listing and ending a user's sessions.

A user is a model instance, its primary key, or the name that KLATCH["USER"] returns. The functions raise KlatchError if
a call fails. So that tests need no node, they also work with Django's database engines, by reading the whole table.
With KLATCH["SITE"], they apply to the current site.
"""

from collections.abc import Iterable
from importlib import import_module

from django.conf import settings
from django.contrib.sessions.backends.base import SessionBase
from django.http import HttpRequest

from ..session.remote import id_of, secret_of
from ..session.users import UserSession, end_session, is_user_id, list_sessions, revoke, valid_user
from .conf import current_site, require_users, user_of
from .database import live_rows
from .remote import SiteSession
from .request import current_request
from .store import SessionStore, uses_klatch


def sessions_of(user: object) -> list[UserSession]:
    """Return a user's sessions, oldest first."""
    name = _name_of(user)
    key = getattr(_current_session(), "session_key", None)
    own = key and _id_of(key)
    if not uses_klatch():
        return [UserSession(session_id, session_id == own) for session_id in _in_database(name)]
    return list_sessions(SiteSession(None), name, own)


def logout_session(user: object, session_id: str) -> bool:
    """End a session that sessions_of has listed.

    Return False if the user has no such session. It is therefore safe to take the ID from a form.
    """
    name = _name_of(user)
    listed = next((session for session in sessions_of(user) if session.id == session_id), None)
    if listed is None:
        return False
    if listed.current:
        _current_session().flush()
    elif uses_klatch():
        end_session(SiteSession(None), name, listed)
    else:
        _in_database(name)[listed.id].delete()
    return True


def logout_everywhere(user: object, *, also: Iterable[str] = ()) -> None:
    """End all sessions of a user, in this application and in those that also names.

    Other requests in flight that have read one of those sessions can then no longer log in. The calling request can, so
    that a user can stay logged in after changing her password.
    """
    name = _name_of(user)
    if not uses_klatch():
        for session in _in_database(name).values():
            session.delete()
        return
    caller = getattr(_current_session(), "remote", None) or SiteSession(None)
    revoke(caller, name, also)


def logout_others(request: HttpRequest) -> None:
    """End the other sessions of the request's user, and give the request's own session a new key.

    Raise RuntimeError if the session has no user.
    """
    is_klatch = isinstance(request.session, SessionStore)
    name = request.session.user_name if is_klatch else user_of(dict(request.session.items()), current_site())
    if not name:
        raise RuntimeError("The session has no user: check the login, and the setting KLATCH['USER'].")
    if is_klatch:
        request.session.logout_others()
        return
    for session in _in_database(name).values():
        session.delete()
    request.session.cycle_key()


def _name_of(user: object) -> str:
    require_users()
    value = getattr(user, "pk", user)
    if hasattr(user, "_meta") and value is not None:
        value = user._meta.pk.value_to_string(user)  # as login() does
    if not is_user_id(value):
        raise ValueError(f"{user!r} is not a user: pass a saved user, its primary key, or its name in klatch")
    return valid_user(str(value), current_site())


def _id_of(key: str) -> str:
    return id_of(secret_of(key, current_site()))


def _current_session() -> SessionBase | None:
    return getattr(current_request.get(), "session", None)


def _in_database(name: str) -> dict[str, SessionBase]:
    """Return a user's sessions by ID."""
    store = import_module(settings.SESSION_ENGINE).SessionStore
    return {
        _id_of(row.session_key): store(row.session_key)
        for row in live_rows(store).iterator()
        if user_of(store().decode(row.session_data), current_site()) == name
    }
