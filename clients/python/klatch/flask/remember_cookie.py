"""Flask-Login's remember cookie, in the form that the browser gets from klatch.

Flask-Login's own value is the same for all of a user's devices, and valid forever. klatch treats it as opaque, and
puts a random prefix before it. The hash of the whole is the device's remember token in the nodes.
"""

import hashlib
import re
import secrets
import time
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, Self

from werkzeug.datastructures import ImmutableMultiDict, MultiDict
from werkzeug.http import parse_cookie, parse_date
from werkzeug.wrappers import Response

from ..session.base import valid_idle

_FORMAT = re.compile(r"([\w-]{22})\.([1-9][0-9]{0,9})\.(.+)", re.ASCII)
_EXPIRES = re.compile(r"; *Expires=([^;]+)", re.IGNORECASE)
_DEFAULT_LIFETIME = 365 * 24 * 60 * 60  # Flask-Login's


class RememberCookie(NamedTuple):
    nonce: str
    lifetime: int  # seconds
    value: str  # Flask-Login's

    @classmethod
    def new(cls, value: str, lifetime: int) -> Self:
        return cls(secrets.token_urlsafe(16), lifetime, value)

    @classmethod
    def parse(cls, text: str) -> Self | None:
        """Return None for any cookie that klatch has not written, such as Flask-Login's bare value."""
        match = _FORMAT.fullmatch(text)
        return cls(match[1], int(match[2]), match[3]) if match else None

    @property
    def token(self) -> str:
        """The hash of all parts, so that nobody can join his own prefix to a revoked cookie of someone else."""
        return hashlib.sha256(ascii(str(self)).encode()).hexdigest()

    def __str__(self) -> str:
        return f"{self.nonce}.{self.lifetime}.{self.value}"


class CookieSettings:
    """Reads and writes the cookie's header, by Flask-Login's settings."""

    def __init__(self, config: Mapping[str, Any]) -> None:
        self.name: str = config.get("REMEMBER_COOKIE_NAME", "remember_token")
        self._config = config

    def take(self, response: Response) -> RememberCookie | None:
        """Remove Flask-Login's header from a response, and return its content. An empty value means a deletion."""
        headers = response.headers.getlist("Set-Cookie")
        own = [header for header in headers if header.startswith(f"{self.name}=")]
        if not own:
            return None
        response.headers.setlist("Set-Cookie", [header for header in headers if header not in own])
        value = parse_cookie(own[-1].partition(";")[0]).get(self.name, "")
        match = _EXPIRES.search(own[-1])
        expiry = parse_date(match[1]) if match else None
        return RememberCookie.new(value, valid_idle(expiry.timestamp() - time.time()) if expiry else _DEFAULT_LIFETIME)

    def set(self, response: Response, cookie: RememberCookie) -> None:
        response.set_cookie(self.name, str(cookie), expires=time.time() + cookie.lifetime, **self._attributes())

    def delete(self, response: Response) -> None:
        response.delete_cookie(self.name, **self._attributes())

    def _attributes(self) -> dict[str, Any]:
        defaults = {"domain": None, "path": "/", "secure": False, "httponly": True, "samesite": None}
        return {name: self._config.get(f"REMEMBER_COOKIE_{name.upper()}", value) for name, value in defaults.items()}


class CheckedCookies(ImmutableMultiDict[str, str]):
    """Stands in for request.cookies. A lookup of the remember cookie asks `check`, which returns None if it is revoked.

    Flask-Login looks only if the session has no user, or at a logout. So other requests cost no call to a node.
    """

    def __init__(self, cookies: MultiDict[str, str], name: str, check: Callable[[], str | None]) -> None:
        super().__init__([(key, value) for key, value in cookies.items(multi=True) if key != name])
        self._name = name
        self._check = check

    def __reduce_ex__(self, protocol: object) -> tuple[Any, ...]:
        return ImmutableMultiDict, (list(self.items(multi=True)),)

    def __contains__(self, key: object) -> bool:
        return self._check() is not None if key == self._name else super().__contains__(key)

    def __getitem__(self, key: str) -> str:
        if key == self._name and (value := self._check()) is not None:
            return value
        return super().__getitem__(key)
