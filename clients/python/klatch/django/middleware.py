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

from ..block import uninterrupted
from ..client import KlatchError
from ..locks import REQUEST
from .conf import get_client, get_options
from .request import current_request, is_on_locked_path, locks_of, origin_of
from .store import SessionStore, UnlockedBlock, check_django

DISCONNECT_GRACE = 30.0  # seconds; longer than the next request waits for the lock

_VERSION = re.compile(r"[0-9]{1,18}")

logger = logging.getLogger("klatch")


def _scoped(call: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a middleware's __call__, so that the request's lock is released however that call ends."""
    is_async = inspect.iscoroutinefunction(call)

    @functools.wraps(call)
    def handle(self: "SessionMiddleware", request: HttpRequest) -> Any:
        if current_request.get() is request:  # a subclass has called super()
            return call(self, request)
        if is_async or self.async_mode:
            return ahandle(self, request)
        token = current_request.set(request)
        try:
            return call(self, request)
        except KlatchError as error:  # from the lock, or from an error page that has used the session too
            return _error_page(request, error)
        except asyncio.CancelledError:  # see ahandle; beside synchronous middleware, asgiref cancels the view itself
            if is_on_locked_path(request):
                self.process_response(request, HttpResponse())
            raise
        finally:
            current_request.reset(token)
            self._unlock(request)

    async def ahandle(self: "SessionMiddleware", request: HttpRequest) -> HttpResponseBase:
        locked = is_on_locked_path(request)
        token = current_request.set(request)
        try:
            if locked:
                # Django cancels a request whose browser has left, as after a double click. The view may have spent a
                # one-time token by then, and the next request would find it unused.
                return await uninterrupted(call(self, request), DISCONNECT_GRACE)
            return await call(self, request)
        except KlatchError as error:
            return await sync_to_async(_error_page)(request, error)
        finally:
            current_request.reset(token)
            if locked or is_on_locked_path(request):  # a subclass may have rewritten the path or the method
                # After a disconnect, this waits for whatever the request's thread is still doing.
                await uninterrupted(sync_to_async(self._unlock)(request))

    return handle


class SessionMiddleware(middleware.SessionMiddleware):
    """Django's SessionMiddleware with locks, the version cookie, and status 503 in an outage.

    With another SESSION_ENGINE, as in tests, it only adds a request.session.lock() that excludes no other request.
    """

    def __init__(self, get_response: Callable[[HttpRequest], Any]) -> None:
        super().__init__(get_response)
        get_options()  # report wrong settings at startup
        if issubclass(self.SessionStore, SessionStore):
            check_django()
            get_client()

    def __init_subclass__(cls, **kwargs: Any) -> None:
        """A subclass may have a __call__ that takes the lock through process_request, and never calls super()."""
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
        session.origin = origin_of(request)
        session.remote.locks = locks_of(request)
        request._klatch_remote = session.remote  # the application may replace request.session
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
            locks_of(request).release(REQUEST)  # decorator_from_middleware, for one, never uses __call__

    def _respond(self, request: HttpRequest, response: HttpResponseBase) -> HttpResponseBase:
        session = getattr(request, "session", None)
        if not isinstance(session, SessionStore):
            return super().process_response(request, response)
        failed = getattr(request, "_klatch_failed", False)
        error = session.error
        # A view that has caught a conflict may go on, for example to log out.
        caught = error and error.is_conflict and response.status_code < HTTPStatus.INTERNAL_SERVER_ERROR
        if not failed and (not error or caught):
            return self._save(request, response, session)
        if not failed and response.status_code != error.status:
            # Another middleware has raised the error, or a template has swallowed it and shown the user as logged out.
            response = _error_page(request, error)
        if error and error.is_conflict and session.remote.issued:
            _set_session_cookie(response, session)
            _adjust_cookies(request, response, session)
        return response

    def _save(self, request: HttpRequest, response: HttpResponseBase, session: SessionStore) -> HttpResponseBase:
        session.status = response.status_code
        try:
            response = super().process_response(request, response)
        except KlatchError as error:
            response = _error_page(request, error)
            if session.remote.issued and (error.is_conflict or (session.user_name and not session.remote.user)):
                _set_session_cookie(response, session)  # the key has been cycled, and the visitor keeps the cart
        finally:
            session.status = None
        if response.streaming:
            session.streaming = True
            session.origin = origin_of(request)
        _adjust_cookies(request, response, session)
        return response

    def _unlock(self, request: HttpRequest) -> None:
        if hasattr(request, "_klatch_remote"):
            locks_of(request).release(REQUEST)
        elif isinstance(getattr(request, "session", None), SessionStore) and is_on_locked_path(request):
            _warn_of_override(type(self))


@receiver(user_logged_out)
def _on_logout(request: HttpRequest | None = None, **kwargs: Any) -> None:
    """Let a logout delete even a newer cookie. flush() must not: Django calls it for a cookie with an old password."""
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
    """Return the site's page for 400 or 500, with the status of the error. Raise an error that needs a developer."""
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
    with contextlib.suppress(KlatchError):  # the site's handler may need the session, but 500.html cannot
        if error.status < HTTPStatus.INTERNAL_SERVER_ERROR:
            response = resolver.resolve_error_handler(400)(request, exception=error)
        else:
            response = resolver.resolve_error_handler(500)(request)
        return response.render() if hasattr(response, "render") else response
    return defaults.server_error(request)


def _version_cookie() -> str:
    return settings.SESSION_COOKIE_NAME + ".v"


def _adjust_cookies(request: HttpRequest, response: HttpResponseBase, session: SessionStore) -> None:
    """Set or delete the version cookie with the session's, or withhold both if the browser may have newer ones."""
    if session.remote.is_deleted and not session.session_key and settings.SESSION_COOKIE_NAME in response.cookies:
        _delete_cookie(response, settings.SESSION_COOKIE_NAME)  # Django sets it even if its save has ended the session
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
        session.session_key,
        max_age=None if session.get_expire_at_browser_close() else session.get_expiry_age(),
        domain=settings.SESSION_COOKIE_DOMAIN,
        path=settings.SESSION_COOKIE_PATH,
        secure=settings.SESSION_COOKIE_SECURE,
        httponly=settings.SESSION_COOKIE_HTTPONLY,
        samesite=settings.SESSION_COOKIE_SAMESITE,
    )
