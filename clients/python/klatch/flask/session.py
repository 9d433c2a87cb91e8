"""The object behind flask.session."""

import contextlib
from collections.abc import ItemsView, Iterator, ValuesView
from typing import Any, Self

from flask import Flask, Request, Response
from flask.sessions import SessionMixin

from ..client.errors import KlatchError
from ..session.base import valid_idle
from ..session.observed import unobserved
from ..session.snapshot import Fields
from ..web.codec import Codec
from ..web.config import Config
from ..web.session import WebSession, origin
from .socketio import is_event

USER_KEY = "_user_id"  # where Flask-Login keeps the user's ID
# Flask-Login sets this key to note that the response must set or delete the remember cookie. It removes the key again
# before the request saves.
REMEMBER_KEY = "_remember"
# Flask-Login sets this key to False for any guest whose session is not empty, so the key alone is no reason to store a
# session.
FRESH_KEY = "_fresh"
PERMANENT_KEY = "_permanent"

# An application with one of these settings has come from Flask-Session, so klatch follows that library's rules for
# saving. Otherwise it follows those of Flask's signed cookies.
_FLASK_SESSION_SETTINGS = ("SESSION_TYPE", "SESSION_PERMANENT")


class RequestSession(WebSession):
    """The state behind flask.session, for one request."""

    _bookkeeping = frozenset([PERMANENT_KEY])
    _kept_at_logout = frozenset([REMEMBER_KEY])

    def __init__(self, config: Config, codec: Codec, cookie_name: str, app: Flask, request: Request) -> None:
        super().__init__(config, codec, cookie_name, request.cookies)
        self._app = app
        self._request = request
        self._refreshes = app.config["SESSION_REFRESH_EACH_REQUEST"]
        self._follows_flask_session = any(name in app.config for name in _FLASK_SESSION_SETTINGS)
        self._csrf_keys = (FRESH_KEY, app.config.get("WTF_CSRF_FIELD_NAME", "csrf_token"))
        self._pending: dict[str, Any] = {}  # items that were assigned before the session was loaded
        self.remote.passive = not (self._refreshes and self._follows_flask_session)

    @property
    def cookie_expires(self) -> bool:
        return self.data.get(PERMANENT_KEY, self._app.config.get("SESSION_PERMANENT", False))

    def set_permanent(self, value: bool) -> None:
        """Set session.permanent without loading the session.

        Many applications set it in every request, and a request for a static file should cost no call to a node.
        """
        if self._is_loaded:
            self._data[PERMANENT_KEY] = value
        else:
            self._pending[PERMANENT_KEY] = value
            self.modified = True

    def clear(self) -> None:
        """Empty the session.

        If the application has Flask-Session's settings, keep session.permanent, as Flask-Session's clear() does.
        """
        permanent = dict.get(self.data, PERMANENT_KEY)
        self._data.clear()
        if self._follows_flask_session and permanent is not None:
            self._data[PERMANENT_KEY] = permanent

    def finish(self, response: Response) -> None:
        """Save or renew the session, before the response is sent."""
        if not self._is_loaded and not self.error and not self.is_websocket:
            self.remote.locks.forgo_turn()  # the view has run, so waiting would protect nothing
            self._load_to_extend()
        if step := self.last_step(response.status_code):
            step()

    def _load_to_extend(self) -> None:
        """Load a session that the request has not used, if the request must extend it nonetheless.

        It must if it has set `permanent` or `modified`. And Flask refreshes a session in every request, so a page can
        stay logged in by polling an empty route. The response does not depend on the session, so it is served after a
        failure too. For a refresh, it does not wait for an outage to end either.
        """
        if self._pending.get(PERMANENT_KEY, self._cookie_had_expiry) != self._cookie_had_expiry:
            self._get_data()  # the request changes `permanent`, so it must fail if it cannot save
            return
        if not self.modified:
            if not (self._refreshes and self._may_slide and self._is_cookie_old()):
                return
            if self.config.get_client().cluster.is_failing:
                return
            self.remote.optional = True
            self.remote.passive = True  # leave the extension to _renew, which also sets the cookie's time
        with contextlib.suppress(KlatchError):
            self._get_data()
        self.error = None

    @property
    def _saves_always(self) -> bool:
        """Whether each request saves. With SESSION_REFRESH_EACH_REQUEST, Flask does so only for a permanent session."""
        return self._refreshes and (self._follows_flask_session or dict.get(self._data, PERMANENT_KEY, False))

    @property
    def _has_content(self) -> bool:
        return bool(dict.keys(self.data) - {PERMANENT_KEY, FRESH_KEY, REMEMBER_KEY})

    def _show(self, data: dict[str, Any]) -> None:
        self._accesses.written.update(self._pending)
        super()._show(unobserved(data) | self._pending)
        self._pending = {}

    def _can_set_cookies(self) -> bool:
        """Report whether a new cookie would reach the browser.

        It would not in a Flask-SocketIO event, after which that library saves the session, but discards the response.
        """
        return super()._can_set_cookies() and not is_event(self._request)

    def _idle(self) -> int:
        return valid_idle(self._app.permanent_session_lifetime.total_seconds())

    def _origin(self) -> Fields:
        request = self._request
        return origin("flask", request.method, request.url_rule.rule if request.url_rule else request.path)


class Session(SessionMixin):
    """A mapping that loads the session on first use."""

    # Before Flask 3.1.3, SessionMixin sets this to True, which would add Vary: Cookie even to static files.
    accessed = False

    def __init__(self, state: RequestSession) -> None:
        self.state = state

    @property
    def modified(self) -> bool:
        return self.state.modified

    @modified.setter
    def modified(self, value: bool) -> None:
        self.state.modified = value

    @property
    def permanent(self) -> bool:
        return self.state.cookie_expires

    @permanent.setter
    def permanent(self, value: bool) -> None:
        self.state.set_permanent(bool(value))

    def __contains__(self, key: object) -> bool:
        if key == REMEMBER_KEY and not self.state.is_loaded:
            # Flask-Login looks for this key after every request, even one for a static file. The key only lasts for the
            # request that sets it, and setting it loads the session. So if the session is not loaded, the key is
            # absent.
            return False
        return key in self.state.data

    def __getitem__(self, key: str) -> Any:
        return self.state.data[key]

    def __setitem__(self, key: str, value: Any) -> None:
        self.state.data[key] = value

    def __delitem__(self, key: str) -> None:
        del self.state.data[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self.state.data)

    def __len__(self) -> int:
        return len(self.state.data)

    def __bool__(self) -> bool:
        return bool(self.state.data)

    def __or__(self, other: dict[str, Any]) -> dict[str, Any]:
        return self.state.data | other

    def __ior__(self, other: dict[str, Any]) -> Self:
        self.update(other)
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (self.copy(),)

    def __repr__(self) -> str:
        return f"<Session {self.state.data if self.state.is_loaded else '(not loaded)'}>"

    def get(self, key: str, default: Any = None) -> Any:
        return self.state.data.get(key, default)

    def items(self) -> ItemsView[str, Any]:
        return self.state.data.items()

    def values(self) -> ValuesView[Any]:
        return self.state.data.values()

    def pop(self, key: str, default: Any = ...) -> Any:
        return self.state.data.pop(key) if default is ... else self.state.data.pop(key, default)

    def update(self, /, *args: Any, **kwargs: Any) -> None:
        self.state.data.update(*args, **kwargs)

    def popitem(self) -> tuple[str, Any]:
        return self.state.data.popitem()

    def clear(self) -> None:
        self.state.clear()

    def copy(self) -> dict[str, Any]:
        return self.state.data.copy()
