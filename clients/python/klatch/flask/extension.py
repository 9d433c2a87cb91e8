"""The extension, and its hooks into a request."""

import contextlib
import functools
from collections.abc import Iterable
from http import HTTPStatus
from typing import Any
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

import flask
from flask import Flask, Request, Response, sessions
from werkzeug.exceptions import Conflict, ServiceUnavailable

from ..client.errors import KlatchError
from ..web.codec import Codec
from ..web.config import Config
from ..web.session import error_headers
from .remember import RememberingSession
from .session import USER_KEY, RequestSession, Session
from .socketio import is_event, watch_connection
from .streams import watch_events, watching_socket

_PREFIX = "KLATCH_"
# The key under which the WSGI environment holds the RequestSession. The request hooks in this module get it from there,
# because using flask.session would mark the session as accessed, and add Vary: Cookie to every response.
_STATE = "klatch.session"
_SOCKET_WATCH = "klatch.socket"  # an ExitStack, while the route of a WebSocket runs

# If the save fails, an error page replaces the view's response, and keeps only these headers. Any other could belong to
# the view's success, such as the Location of a redirect.
_KEPT_HEADERS = ("access-control-", "content-security-policy", "strict-transport-security", "vary", "x-frame-options")


class Klatch:
    """Keeps flask.session in klatch. One instance can serve several applications."""

    def __init__(self, app: Flask | None = None) -> None:
        if app is not None:
            self.init_app(app)

    def init_app(self, app: Flask) -> None:
        """Replace the session interface. Raise ValueError if a KLATCH_* setting of app.config is wrong.

        Only KLATCH_APPLICATION must be set before this call, because the settings are read again on first use.
        """
        _read_config(app)
        if "klatch" not in app.extensions:
            app.wsgi_app = _Unlocking(app.wsgi_app)
        app.extensions["klatch"] = functools.cache(lambda: _read_complete_config(app))
        app.session_interface = SessionInterface()
        app.register_error_handler(KlatchError, _error_page)
        flask.request_started.connect(_start_request, app)
        flask.got_request_exception.connect(_record_exception, app)
        flask.request_tearing_down.connect(_watch_socket, app)


class SessionInterface(sessions.SessionInterface):
    """The interface that Klatch installs. To use a subclass, assign it to app.session_interface afterwards."""

    serializer = sessions.session_json_serializer  # a subclass may set another serializer, if that produces JSON too

    def open_session(self, app: Flask, request: Request) -> Session | None:
        if not app.secret_key:
            # Given None, Flask raises its own error about the missing secret key at the first write to the session.
            return None
        config = config_of(app)
        kind = RememberingSession if hasattr(app, "login_manager") and config.knows_users else RequestSession
        state = kind(config, codec_of(app), self.get_cookie_name(app), app, request)
        request.environ.setdefault(_STATE, state)
        return Session(state)

    def save_session(self, app: Flask, session: Session, response: Response) -> None:
        state = session.state
        try:
            # Save only once. If the save raises an exception, Flask calls this method again, for its error page.
            if state.status is None:
                _save(state, response)
        finally:
            state.unlock()
        if response.is_streamed:
            watch_events(state, response)
        # A streamed body may read the session after the headers are sent, so it needs Vary: Cookie in advance. A plain
        # file, which has direct_passthrough set, never reads the session.
        may_load_later = response.is_streamed and not response.direct_passthrough
        if state.is_loaded or session.accessed or may_load_later:
            response.vary.add("Cookie")
        if cookies := state.cookies():
            self._set_cookies(app, session, response, cookies)

    def regenerate(self, session: Session) -> None:
        """Do what rotate() does. This is Flask-Session's name for it."""
        session.state.rotate()

    def _set_cookies(self, app: Flask, session: Session, response: Response, cookies: dict[str, str]) -> None:
        options = {
            "domain": self.get_cookie_domain(app),
            "path": self.get_cookie_path(app),
            "secure": self.get_cookie_secure(app),
            "httponly": self.get_cookie_httponly(app),
            "samesite": self.get_cookie_samesite(app),
        }
        if app.config.get("SESSION_COOKIE_PARTITIONED"):  # since Flask 3.1
            options["partitioned"] = True
        expires = self.get_expiration_time(app, session)
        for name, value in cookies.items():
            if value:
                response.set_cookie(name, value, expires=expires, **options)
            else:
                response.delete_cookie(name, **options)


class _Unlocking:
    """WSGI middleware that releases a locked path's lock and the turn, however the request ends.

    Releasing the lock in a Flask teardown function could be too early: Flask also runs teardown functions when a thread
    that uses copy_current_request_context ends, while the view may still be running.
    """

    def __init__(self, app: WSGIApplication) -> None:
        self._app = app

    def __getattr__(self, name: str) -> Any:
        # An application may set up other WSGI middleware, and later reach its attributes through app.wsgi_app. This
        # wrapper has taken that place, so it forwards the lookups.
        return getattr(self._app, name)

    def __call__(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterable[bytes]:
        try:
            return self._app(environ, start_response)
        finally:
            if state := environ.pop(_STATE, None):
                if state.is_websocket and (watch := environ.pop(_SOCKET_WATCH, None)):
                    watch.close()
                state.unlock()


def config_of(app: Flask) -> Config:
    if "klatch" not in app.extensions:
        raise RuntimeError("This application does not use klatch: call Klatch(app).")
    return app.extensions["klatch"]()


def _read_config(app: Flask) -> Config:
    given = app.config.get_namespace(_PREFIX, lowercase=False)
    return Config({"USER": USER_KEY} | given, lambda key: _PREFIX + key)


def _read_complete_config(app: Flask) -> Config:
    """Read the settings on first use. init_app is too early to look for Flask-Login, which may be set up after it."""
    if not hasattr(app, "login_manager") and "KLATCH_USER" not in app.config:
        raise ValueError(
            "Without Flask-Login, klatch cannot see who is logged in, so a cookie that an attacker has planted would "
            "be logged in too. Set KLATCH_USER to the session's key that has the user's ID, or to None if none has."
        )
    if hasattr(app, "login_manager"):
        from flask_login import user_logged_out

        user_logged_out.connect(_on_logout, app)
    return _read_config(app)


def codec_of(app: Flask) -> Codec:
    fallbacks = app.config.get("SECRET_KEY_FALLBACKS") or ()
    return Codec([app.secret_key, *fallbacks], app.session_interface.serializer)


def _start_request(app: Flask, **_: Any) -> None:
    """Begin an action, and take a locked path's lock. Flask sends this signal before any before_request function."""
    if not isinstance(app.session_interface, SessionInterface):
        raise RuntimeError(
            f"{type(app.session_interface).__name__} has replaced klatch's session interface. "
            "Remove Flask-Session, and derive your own interface from klatch.flask.SessionInterface."
        )
    request = flask.request._get_current_object()  # public, despite its name
    state = request.environ.get(_STATE)
    if not state:
        return
    state.config.get_client().start()
    # A WebSocket takes no lock. So recognize one by its route, and not by the Upgrade header, which any visitor could
    # send to avoid the lock.
    state.is_websocket = bool(request.url_rule and request.url_rule.websocket)
    if state.is_websocket:
        watch = request.environ[_SOCKET_WATCH] = contextlib.ExitStack()
        watch.enter_context(watching_socket(state, request.environ))
    state.begin_action(request.method, request.path, request.query_string, request.environ)
    if not state.is_websocket and state.config.is_locked(request.method, request.path):
        state.open(locked=True)


def _on_logout(app: Flask, **_: Any) -> None:
    """Let logout_user() delete the cookie just after a rotation, when its request sees no user to remove."""
    if isinstance(flask.session, Session) and flask.session.state.remote.is_late:
        flask.session.clear()


def _watch_socket(app: Flask, **_: Any) -> None:
    request = flask.request._get_current_object()
    if is_event(request) and _STATE in request.environ:
        # By default, flask.session is Flask-SocketIO's copy of the session that the connection's first event has read.
        state = getattr(flask.session, "state", request.environ[_STATE])
        watch_connection(app, request, state.remote)


def _record_exception(app: Flask, exception: Exception, **_: Any) -> None:
    """If a KlatchError has failed the request, record it in the session.

    A session that could not be loaded then appears empty. So the error page and the after_request functions can use it
    without raising the error again.
    """
    state = flask.request.environ.get(_STATE)
    if state and isinstance(exception, KlatchError):
        state.fail(exception)


def _save(state: RequestSession, response: Response) -> None:
    try:
        state.finish(response)
    except KlatchError as error:
        page = _error_page(error)
        if hasattr(response.response, "close"):  # a file or a stream
            response.call_on_close(response.response.close)
        response.direct_passthrough = False
        kept = [(name, value) for name, value in response.headers if name.lower().startswith(_KEPT_HEADERS)]
        response.headers.clear()
        response.headers.extend([*kept, *page.headers])
        response.response = page.response
        response.status_code = page.status_code
    if state.error:
        # A call to klatch has failed, so remove the cookies that the application has set. If this request's login was
        # not saved, Flask-Login's "remember me" cookie would otherwise log the user in despite the error.
        response.headers.remove("Set-Cookie")


def _error_page(error: KlatchError) -> Response:
    """Return the application's page for 409 or 503.

    If the error's status is 500, as for a wrong token, raise it instead, so that Flask logs it.
    """
    app = flask.current_app
    if error.status == HTTPStatus.INTERNAL_SERVER_ERROR:
        raise error
    _record_exception(app, error)
    error.log()
    exception = Conflict() if error.status == HTTPStatus.CONFLICT else ServiceUnavailable()
    exception.__cause__ = error
    response = app.make_response(app.handle_http_exception(exception))
    response.status_code = error.status
    response.headers.update(error_headers(error))
    return response
