"""What klatch adds to Django's session middleware."""

import asyncio
import contextlib
import functools
import inspect
import logging
import re
from collections.abc import Callable
from http import HTTPStatus
from typing import Any

from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib.auth.signals import user_logged_out
from django.contrib.sessions import middleware
from django.dispatch import receiver
from django.http import HttpRequest, HttpResponse, HttpResponseBase
from django.urls import get_resolver, get_urlconf
from django.utils.cache import add_never_cache_headers
from django.views import debug, defaults

from ..client import KlatchError
from ..session.block import uninterrupted
from ..session.locks import REQUEST
from ..session.streams import auntil_logout, is_event_stream, until_logout
from .conf import get_application, get_client, get_options
from .request import current_request, is_on_locked_path, locks_of, origin_of
from .store import SessionStore, UnlockedBlock, check_django
from .streams import watched_stream

# Seconds for which a view on a locked path may go on, and keep the lock, after its browser has disconnected. A double
# click disconnects the first request, and the second then waits up to 13 seconds for the lock. This time is longer than
# that wait, so if the first view is slow, the second request gives up, and the two never run together.
DISCONNECT_GRACE = 30.0

_VERSION = re.compile(r"[0-9]{1,18}")

logger = logging.getLogger("klatch")


def _scoped(call: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a middleware's __call__, so that the request's lock and turn end however that call ends."""
    is_async = inspect.iscoroutinefunction(call)

    @functools.wraps(call)
    def handle(self: SessionMiddleware, request: HttpRequest) -> Any:
        if current_request.get() is request:  # already wrapped: a subclass's __call__ has called super()
            return call(self, request)
        if is_async or self.async_mode:
            return ahandle(self, request)
        token = current_request.set(request)
        try:
            return call(self, request)
        except KlatchError as error:
            # Taking the lock has failed, or the site's error page has used the session during an outage.
            return _error_page(request, error)
        except asyncio.CancelledError:
            # The browser has disconnected, and asgiref has canceled an async view behind synchronous middleware. The
            # view may have spent a one-time token by then, so save its changes.
            if is_on_locked_path(request):
                self.process_response(request, HttpResponse())
            raise
        finally:
            current_request.reset(token)
            locks_of(request).end_turn()
            self._unlock(request)

    async def ahandle(self: SessionMiddleware, request: HttpRequest) -> HttpResponseBase:
        locked = is_on_locked_path(request)
        token = current_request.set(request)
        try:
            if locked:
                # Django cancels a request whose browser has disconnected, as after a double click. On a locked path,
                # let the request finish and save instead. Its view may have spent a one-time token, and without the
                # save, the next request would find that token unused.
                return await uninterrupted(call(self, request), DISCONNECT_GRACE)
            return await call(self, request)
        except KlatchError as error:
            return await sync_to_async(_error_page)(request, error)
        finally:
            current_request.reset(token)
            locks_of(request).end_turn()
            # `locked` was computed before the middleware ran. A subclass of the middleware may since have changed the
            # request's path or method, and taken the session's lock for the new one. So check again.
            if locked or is_on_locked_path(request):
                # If the browser has disconnected, a synchronous view may still be running, and must keep the session's
                # lock. sync_to_async runs _unlock on the same thread as that view, so _unlock has to wait until the
                # view has finished.
                await uninterrupted(sync_to_async(self._unlock)(request))

    return handle


class SessionMiddleware(middleware.SessionMiddleware):
    """Django's SessionMiddleware with locks, the version cookie, and status 503 in an outage.

    With another SESSION_ENGINE, as in tests, it only adds request.session.lock(), which then takes no real lock.
    """

    def __init__(self, get_response: Callable[[HttpRequest], Any]) -> None:
        super().__init__(get_response)
        get_options()  # report wrong settings at startup
        if issubclass(self.SessionStore, SessionStore):
            check_django()
            get_application()
            get_client()

    def __init_subclass__(cls, **kwargs: Any) -> None:
        """Wrap the __call__ of each subclass in _scoped too, which releases the lock when the request ends.

        A subclass's __call__ may call process_request, which takes the lock, without ever calling super().__call__.
        """
        super().__init_subclass__(**kwargs)
        cls.__call__ = _scoped(cls.__call__)

    @_scoped
    def __call__(self, request: HttpRequest) -> Any:
        return super().__call__(request)

    def process_request(self, request: HttpRequest) -> None:
        super().process_request(request)
        session = request.session
        if not isinstance(session, SessionStore):
            if not hasattr(session, "lock"):
                session.lock = functools.partial(UnlockedBlock, session, locks_of(request))
            return
        session.in_request = True
        session.defers_rotation = True
        session.origin = origin_of(request)
        session.remote.locks = locks_of(request)
        if action := session.remote.locks.action:
            action.take_route_from(session._origin)
        # Remember the original session's RemoteSession, whose Klatch-Proof shows the nodes what this request has read.
        # If the application replaces request.session and then logs in, the login must still send that proof, so that it
        # cannot undo another request's logout. See SessionStore._choose_proof.
        request._klatch_remote = session.remote
        if version := _VERSION.fullmatch(request.COOKIES.get(_version_cookie(), "")):
            session.remote.version = version[0]
        if session.session_key and is_on_locked_path(request):
            try:
                session.remote.lock(REQUEST)
            except KlatchError as error:
                session.error = error
                raise

    def process_exception(self, request: HttpRequest, exception: Exception) -> HttpResponse | None:
        if isinstance(exception, KlatchError) and exception.status != HTTPStatus.INTERNAL_SERVER_ERROR:
            return _error_page(request, exception)
        return None

    def process_response(self, request: HttpRequest, response: HttpResponseBase) -> HttpResponseBase:
        try:
            return self._respond(request, response)
        finally:
            # Release the lock here too, because some callers never use __call__, such as decorator_from_middleware.
            locks_of(request).release(REQUEST)

    def _respond(self, request: HttpRequest, response: HttpResponseBase) -> HttpResponseBase:
        session = getattr(request, "session", None)
        if not isinstance(session, SessionStore):
            return super().process_response(request, response)
        failed = getattr(request, "_klatch_failed", False)
        error = session.error
        # If a save got a conflict, but the response is not a 5xx, the view has caught the error. Treat the request as
        # successful, because the view may have gone on to log out, for example.
        caught = error and error.is_conflict and response.status_code < HTTPStatus.INTERNAL_SERVER_ERROR
        if not failed and (not error or caught):
            return self._save(request, response, session)
        if not failed and response.status_code != error.status:
            # A call to klatch has failed, but the response does not show that, so replace it. This happens if the error
            # was raised in another middleware, or if a template has swallowed it and shown the user as logged out.
            response = _error_page(request, error)
        if error and error.is_conflict and session.remote.issued:
            _set_session_cookie(response, session)
            _adjust_cookies(request, response, session)
        return response

    def _save(self, request: HttpRequest, response: HttpResponseBase, session: SessionStore) -> HttpResponseBase:
        session.status = response.status_code
        session.defers_rotation = False
        try:
            response = super().process_response(request, response)
        except KlatchError as error:
            response = _error_page(request, error)
            if session.remote.issued and (error.is_conflict or (session.user_name and not session.remote.user)):
                # The save has failed, but the view has already cycled the key, so the browser's old cookie will stop
                # working. Send the new cookie with the error page, or the visitor would lose the session and its cart.
                _set_session_cookie(response, session)
        finally:
            session.status = None
        if response.streaming:
            session.streaming = True
            session.origin = origin_of(request)
            if session.session_key and is_event_stream(response.get("Content-Type", "")):
                watch = auntil_logout if response.is_async else until_logout
                response.streaming_content = watch(response.streaming_content, lambda: session.remote)
            if response.is_async and session.session_key:
                response.streaming_content = watched_stream(response.streaming_content, session.remote.locks)
        _adjust_cookies(request, response, session)
        return response

    def _unlock(self, request: HttpRequest) -> None:
        if hasattr(request, "_klatch_remote"):
            locks_of(request).release(REQUEST)
        elif isinstance(getattr(request, "session", None), SessionStore) and is_on_locked_path(request):
            _warn_of_override(type(self))


@receiver(user_logged_out)
def _on_logout(request: HttpRequest | None = None, **kwargs: Any) -> None:
    """Let the response to a logout delete the cookie, even if another tab has just logged in.

    While remote.replaced is set, because another request has replaced the session key, the response leaves the session
    cookie alone. This receiver resets that flag for logout().

    flush() alone must not reset it. Suppose that Ann changes her password, which gives her browser a new cookie. Django
    flushes the session of a concurrent request that still has the old cookie. If that request's response deleted the
    cookie, it would log Ann out.
    """
    session = getattr(request, "session", None)
    if isinstance(session, SessionStore):
        session.remote.replaced = False


@functools.cache
def _warn_of_override(subclass: type) -> None:
    logger.warning(
        "KLATCH['LOCK_PATHS'] has no effect, because %s.process_request does not call super().process_request.",
        subclass.__name__,
    )


def _error_page(request: HttpRequest, error: KlatchError) -> HttpResponse:
    """Return the site's own error page, with the error's status: its 400 page for 409, or its 500 page for 503.

    If the error's status is 500, as for a wrong token, raise it instead, so that Django reports it.
    """
    if error.status == HTTPStatus.INTERNAL_SERVER_ERROR:
        raise error
    request._klatch_failed = True
    response = _render_error(request, error)
    response.status_code = error.status
    add_never_cache_headers(response)
    if error.status == HTTPStatus.SERVICE_UNAVAILABLE:
        response["Retry-After"] = "1"
    error.log()
    return response


def _render_error(request: HttpRequest, error: KlatchError) -> HttpResponse:
    if settings.DEBUG:
        return debug.technical_500_response(request, type(error), error, error.__traceback__)
    resolver = get_resolver(get_urlconf())
    # The site's own error handler may use the session, and so fail too. In that case, fall back to Django's default
    # page for 500, which never uses the session.
    with contextlib.suppress(KlatchError):
        if error.status < HTTPStatus.INTERNAL_SERVER_ERROR:
            response = resolver.resolve_error_handler(400)(request, exception=error)
        else:
            response = resolver.resolve_error_handler(500)(request)
        return response.render() if hasattr(response, "render") else response
    return defaults.server_error(request)


def _version_cookie() -> str:
    return settings.SESSION_COOKIE_NAME + ".v"


def _adjust_cookies(request: HttpRequest, response: HttpResponseBase, session: SessionStore) -> None:
    """Set or delete the version cookie along with the session cookie.

    If the request has lost a race, or another request has replaced its key, send neither cookie. They could overwrite
    the cookies of a concurrent login.
    """
    if session.remote.is_deleted and not session.session_key and settings.SESSION_COOKIE_NAME in response.cookies:
        # The save was a logout, and the node has deleted the session. Django sets the cookie after any save, so turn
        # that into a deletion.
        _delete_cookie(response, settings.SESSION_COOKIE_NAME)
    cookie = response.cookies.get(settings.SESSION_COOKIE_NAME)
    name = _version_cookie()
    if session.remote.replaced or session.lost_race:
        response.cookies.pop(settings.SESSION_COOKIE_NAME, None)
    elif cookie is not None:
        response.cookies[name] = (cookie.value and session.remote.version) or ""
        response.cookies[name].update(cookie)
    elif name in request.COOKIES and session.accessed and session.is_empty():
        _delete_cookie(response, name)


def _delete_cookie(response: HttpResponseBase, name: str) -> None:
    response.delete_cookie(
        name, settings.SESSION_COOKIE_PATH, settings.SESSION_COOKIE_DOMAIN, settings.SESSION_COOKIE_SAMESITE
    )


def _set_session_cookie(response: HttpResponseBase, session: SessionStore) -> None:
    response.set_cookie(
        settings.SESSION_COOKIE_NAME,
        session.remote.key,
        max_age=None if session.get_expire_at_browser_close() else session.get_expiry_age(),
        domain=settings.SESSION_COOKIE_DOMAIN,
        path=settings.SESSION_COOKIE_PATH,
        secure=settings.SESSION_COOKIE_SECURE,
        httponly=settings.SESSION_COOKIE_HTTPONLY,
        samesite=settings.SESSION_COOKIE_SAMESITE,
    )
