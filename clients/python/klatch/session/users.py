"""Users' names, and the calls that list and end a user's sessions.

The functions that make those calls expect a name that valid_user has returned, and act for the caller's application.
"""

import hashlib
import json
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from urllib.parse import quote, urlencode
from uuid import UUID

from .remote import RemoteSession


@dataclass(frozen=True)
class UserSession:
    """One of a user's sessions. The times are None with Django's database engine, which does not record them."""

    # The ID to pass to logout_session. It does not work as a cookie, so a page may show it.
    id: str
    current: bool  # whether it is the session of the request being handled
    login_time: datetime | None = None
    last_saved: datetime | None = None


def is_user_id(value: object) -> bool:
    """Report whether a value can name a user: a non-empty str, an int or a UUID.

    Other objects are refused, because their str() may change, or be the same for all users.
    """
    return isinstance(value, str | int | UUID) and not isinstance(value, bool) and value != ""


def valid_user(name: str, site: str = "") -> str:
    """Return the API's name for a user. A name that the API would refuse is hashed, so that logouts still work."""
    if site:
        name = f"{site}/{name}"
    well_formed = name.encode("utf-16", "surrogatepass").decode("utf-16", "replace")
    encoded = well_formed.encode()
    if well_formed != name or len(encoded) > 256 or name in (".", "..", "/"):
        return "sha256:" + hashlib.sha256(encoded).hexdigest()
    return name


def list_sessions(caller: RemoteSession, name: str, own: str | None) -> list[UserSession]:
    """Return a user's sessions, oldest first. own is the ID of the calling request's session, if it has one."""
    response = caller.get_client().call(f"GET {_path_of(name)}", name, {"Klatch-Application": caller.application})
    return [
        UserSession(
            id=listed["id"],
            current=listed["id"] == own,
            login_time=datetime.fromisoformat(listed["bound"]),
            last_saved=datetime.fromisoformat(listed["lastAccess"]),
        )
        for listed in json.loads(response.body)["sessions"]
    ]


def end_session(caller: RemoteSession, name: str, listed: UserSession) -> None:
    headers = {"Klatch-Application": caller.application}
    caller.get_client().call(f"DELETE /v1/sessions/{listed.id}?confirm", name, headers, logout=True)


def revoke(caller: RemoteSession, name: str, also: Iterable[str] = ()) -> None:
    """End all sessions of a user, in the caller's application and in those that also names.

    The nodes then refuse a login by any request in flight that has read one of those sessions, since it may be a
    thief's. The calling request is exempt: the nodes recognize it by the Klatch-Proof that is sent here. So Ann can
    stay logged in when she changes her password.
    """
    headers = {"Klatch-Application": caller.application, "Klatch-Proof": caller.proof}
    query = urlencode({"also": also if isinstance(also, str) else list(also)}, doseq=True)
    path = f"{_path_of(name)}?{query}" if query else _path_of(name)
    caller.get_client().call(f"DELETE {path}", name, headers, logout=True)
    if caller.user == name:
        caller.revoked = True


def _path_of(name: str) -> str:
    return f"/v1/users/{quote(name, safe='')}/sessions"
