"""The middleware that reads, locks and saves the session of each request."""

import re
import time
from collections.abc import Callable
from http import HTTPStatus
from typing import Any

from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib.auth.signals import user_logged_out
from django.contrib.sessions import middleware
from django.core.exceptions import ImproperlyConfigured
from django.dispatch import receiver
from django.http import HttpRequest, HttpResponse, HttpResponseBase
from django.utils.cache import patch_vary_headers

from .client import KlatchError
from .conf import get_client, get_options
from .store import SessionStore, logger

# A save sends the session cookie again only once this part of its lifetime has passed, because a response that is
# delayed on its way would overwrite the cookie of a later login.
COOKIE_RENEWAL = 0.01

# The second cookie holds the version of the browser's last write, and the time when the session cookie was sent.
_VERSION_COOKIE = re.compile(r"([0-9]{1,18})\.([0-9]{1,12})")


class SessionMiddleware(middleware.SessionMiddleware):
    """A replacement for Django's SessionMiddleware that also saves changes in place, locks, and reports outages."""

    def __init__(self, get_response: Callable[[HttpRequest], Any]) -> None:
        super().__init__(get_response)
        if not issubclass(self.SessionStore, SessionStore):
            raise ImproperlyConfigured('klatch_django.SessionMiddleware needs SESSION_ENGINE = "klatch_django"')
        get_client()  # report wrong settings at startup
        self._lock_paths = tuple(path.rstrip("/") + "/" for path in get_options()["LOCK_PATHS"])

    def __call__(self, request: HttpRequest) -> Any:
        if self.async_mode:
            return self.__acall__(request)
        try:
            return super().__call__(request)
        except KlatchError as error:  # Django's error page has used the session too, as with CSRF_USE_SESSIONS
            return _error_response(error)
        finally:
            _unlock(request)

    async def __acall__(self, request: HttpRequest) -> HttpResponseBase:
        lock = self._locks(request)
        try:
            return await super().__acall__(request)
        except KlatchError as error:
            return _error_response(error)
        finally:
            if lock:  # after a disconnect, this waits for whatever the request's thread is still doing
                await sync_to_async(_unlock)(request)

    def _locks(self, request: HttpRequest) -> bool:
        return (request.path_info + "/").startswith(self._lock_paths)

    def process_request(self, request: HttpRequest) -> None:
        super().process_request(request)
        request._klatch_remote = request.session.remote  # the application may replace request.session
        version, _ = _read_version_cookie(request)
        request.session.begin(version, self._locks(request))

    def process_exception(self, request: HttpRequest, exception: Exception) -> HttpResponse | None:
        return _error_response(exception) if isinstance(exception, KlatchError) else None

    def process_response(self, request: HttpRequest, response: HttpResponseBase) -> HttpResponseBase:
        session = getattr(request, "session", None)
        if not isinstance(session, SessionStore):
            return super().process_response(request, response)
        if session.read_error:
            # The error may have been raised in another middleware, or swallowed.
            if session.accessed and not isinstance(response, _ErrorResponse):
                return _error_response(session.read_error)
            return response
        touch = session.modified or settings.SESSION_SAVE_EVERY_REQUEST
        if not (touch or session.accessed or session.remote.deleted):
            return response
        _, sent = _read_version_cookie(request)
        renew = abs(time.time() - sent) > session.get_expiry_age() * COOKIE_RENEWAL
        if response.status_code < 500 and not isinstance(response, _ErrorResponse) and not session.is_empty():
            try:
                session.commit(force=touch and renew and not session.remote.replaced, last=True)
            except KlatchError as error:
                response = _error_response(error)
        patch_vary_headers(response, ["Cookie"])
        if not session.remote.replaced:  # or the browser has newer cookies
            _update_cookies(request, response, session, renew, sent)
        return response


@receiver(user_logged_out)
def _on_logout(request: HttpRequest | None = None, **kwargs: Any) -> None:
    """Let a logout delete even a newer cookie. flush() must not: Django calls it for a cookie with an old password."""
    if remote := getattr(request, "_klatch_remote", None):
        remote.replaced = False


def _unlock(request: HttpRequest) -> None:
    if remote := getattr(request, "_klatch_remote", None):
        remote.unlock()


class _ErrorResponse(HttpResponse):
    """The response to a KlatchError."""


def _error_response(error: KlatchError) -> HttpResponse:
    log = logger.error if error.status >= 500 else logger.warning
    log("Cannot use the session: %s", error)
    headers = {"Content-Type": "text/plain", "Cache-Control": "no-store"}
    if error.status == HTTPStatus.SERVICE_UNAVAILABLE:
        headers["Retry-After"] = "1"
    return _ErrorResponse(f"Session error: {error.name}\n", status=error.status, headers=headers)


def _read_version_cookie(request: HttpRequest) -> tuple[str | None, int]:
    match = _VERSION_COOKIE.fullmatch(request.COOKIES.get(settings.SESSION_COOKIE_NAME + ".v", ""))
    return (match[1], int(match[2])) if match else (None, 0)


def _update_cookies(
    request: HttpRequest, response: HttpResponseBase, session: SessionStore, renew: bool, sent: int
) -> None:
    remote = session.remote
    missing = settings.SESSION_COOKIE_NAME in request.COOKIES and session.is_empty()
    if missing or (remote.deleted and not remote.state):
        _set_cookie(response, "", "", 0)
        _set_cookie(response, ".v", "", 0)
    elif remote.written and remote.secret:
        max_age = None if session.get_expire_at_browser_close() else session.get_expiry_age()
        if renew or remote.issued or session.expiry_changed:
            _set_cookie(response, "", remote.secret, max_age)
            sent = int(time.time())
        _set_cookie(response, ".v", f"{remote.version}.{sent}", max_age)


def _set_cookie(response: HttpResponseBase, suffix: str, value: str, max_age: int | None) -> None:
    response.set_cookie(
        settings.SESSION_COOKIE_NAME + suffix,
        value,
        max_age=max_age,
        domain=settings.SESSION_COOKIE_DOMAIN,
        path=settings.SESSION_COOKIE_PATH,
        secure=settings.SESSION_COOKIE_SECURE,
        httponly=settings.SESSION_COOKIE_HTTPONLY,
        samesite=settings.SESSION_COOKIE_SAMESITE,
    )
