"""Ties Flask-Login's remember cookie to a remember token in the nodes, so that every logout revokes it."""

from collections.abc import Iterable

from flask import Flask, Request, Response

from ..client.errors import KlatchError, SessionGone
from ..session.base import valid_idle
from ..session.snapshot import Fields
from ..web.codec import Codec
from ..web.config import Config, User
from .remember_cookie import CheckedCookies, CookieSettings, RememberCookie
from .session import USER_KEY, RequestSession
from .socketio import is_event

# Seconds by which two equal lifetimes may seem to differ, because they are computed from the date in a header.
_TOLERANCE = 5


class RememberingSession(RequestSession):
    """The session of an application with Flask-Login.

    The nodes end a token when a session that is linked to it is logged out, in whatever way. So each login links its
    session to the browser's token, and Flask-Login sees the cookie only while that token lives.
    """

    def __init__(self, config: Config, codec: Codec, cookie_name: str, app: Flask, request: Request) -> None:
        super().__init__(config, codec, cookie_name, app, request)
        self._settings = CookieSettings(app.config)
        self._has_cookie = self._settings.name in request.cookies  # for a missing one, get builds an exception
        self._cookie = RememberCookie.parse(request.cookies[self._settings.name]) if self._has_cookie else None
        self._owner: str | None = None  # the token's user; empty if the token has ended, and None until that is known
        self._is_cleared = False
        self._is_forgotten = False  # this request has ended the token
        self._successor: RememberCookie | None = None  # replaces the cookie that logout_others has revoked
        if self._has_cookie:
            request.cookies = CheckedCookies(request.cookies, self._settings.name, self._believed_value)

    def clear(self) -> None:
        self._is_cleared = True
        super().clear()

    def logout_everywhere(self, user: User, also: Iterable[str]) -> None:
        super().logout_everywhere(user, also)
        if self._owner == self.config.name_of(user):
            self._owner = ""
            self._is_forgotten = True
            if self.user_name == self.config.name_of(user):  # the cookie has only just logged this request in
                self._discard_data()

    def logout_others(self) -> None:
        """Also give the browser a new remember cookie, because the nodes end all tokens, and so any stolen copy."""
        if self._cookie and self.user_name and self._token_owner() == self.user_name:
            self._successor = RememberCookie.new(self._cookie.value, self._cookie.lifetime)
        super().logout_others()
        if self._successor:
            self._owner = ""

    def finish(self, response: Response) -> None:
        """Save the session, and then update the token and the response's remember cookie."""
        wanted = self._settings.take(response)
        logs_out = (self._is_cleared or self._has_logged_out or self._logs_out()) and not self.user_name
        super().finish(response)
        if self.error:
            return
        try:
            if wanted and wanted.value:
                self._remember(response, wanted)
            elif self._has_cookie and (wanted or logs_out or self._is_forgotten):
                self._forget()
                self._settings.delete(response)
            elif self._successor:
                self._remember(response, self._successor)
        except KlatchError as error:
            self.error = error
            raise

    def _logs_out(self) -> bool:
        return self._is_loaded and super()._logs_out()

    def _record_deletion(self) -> None:
        super()._record_deletion()
        self._owner = None  # the nodes have ended the token if the session was linked to it

    def _save(self, status: int | None, ending: object) -> None:
        user_before = self.remote.user
        if self._owner and USER_KEY in self._accesses.written and dict.get(self._data, USER_KEY):
            self._require_user()
        super()._save(status, ending)
        if not self._cookie or self.remote.user in ("", user_before):
            return
        try:
            self._link(self._cookie)
        except KlatchError:
            self.lost_race = True  # withhold the session's cookie, because its login may have undone a logout
            raise

    def _believed_value(self) -> str | None:
        """Return the value for Flask-Login, or None if the cookie must not log this request in.

        A socket cannot start a session, so no logout could reach a socket that the cookie had logged in.
        """
        is_socket = self.is_websocket or is_event(self._request)
        if not self._cookie or is_socket or self.error or self._is_cleared or self._has_logged_out:
            return None
        return self._cookie.value if self._token_owner() else None

    def _token_owner(self) -> str:
        if self._owner is None and self._cookie:
            try:
                self._owner = self._call_for_token("GET", self._cookie)["user"]
            except SessionGone:
                self._owner = ""
            except KlatchError as error:
                self.error = error
                raise
        return self._owner or ""

    def _link(self, cookie: RememberCookie) -> None:
        """After a login, link the session to the browser's token. The nodes refuse if that has ended meanwhile."""
        owner = self._token_owner()
        if owner == self.remote.user:
            with self._calling():
                self.remote.remember({"token": cookie.token})
        elif owner:
            # Bob has logged in on Ann's browser. Her cookie must not take over when his session ends.
            self._forget()

    def _remember(self, response: Response, cookie: RememberCookie) -> None:
        """Set the cookie, and create its token unless the browser's can be kept."""
        self._require_user()
        if self.lost_race or self.remote.replaced or not self.remote.user:
            return
        old = self._cookie
        if (
            old
            and old.value == cookie.value
            and abs(old.lifetime - cookie.lifetime) <= _TOLERANCE
            and self._token_owner()
        ):
            # With REMEMBER_COOKIE_REFRESH_EACH_REQUEST, new tokens of concurrent pages would end each other.
            self._settings.set(response, old)
            return
        try:
            self.remote.remember({"token": cookie.token, "idle": valid_idle(cookie.lifetime + _TOLERANCE)})
        except SessionGone as error:
            if self._has_written_user():
                raise self._interrupted(str(error)) from error
            return  # a page has only refreshed the cookie, beside a logout
        self._forget()
        self._settings.set(response, cookie)

    def _forget(self) -> None:
        if self._cookie and self._owner != "":
            self._call_for_token("DELETE", self._cookie)
        self._owner = ""
        self._is_forgotten = True

    def _require_user(self) -> None:
        if not self.user_name:
            raise RuntimeError(
                f"No logout could revoke Flask-Login's remember cookie, because {self.config.user_setting} does not "
                "find the user that it logs in. Remove that setting, or do not pass remember=True."
            )

    def _call_for_token(self, method: str, cookie: RememberCookie) -> Fields:
        headers = {"Klatch-Application": self.config.application, "Klatch-Remember": cookie.token}
        client = self.config.get_client()
        return client.call(f"{method} /v1/remember", cookie.token, headers, logout=method == "DELETE").fields()
