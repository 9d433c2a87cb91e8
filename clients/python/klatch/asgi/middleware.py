"""The replacement for Starlette's SessionMiddleware."""

import copy
import functools
import inspect
from collections.abc import Awaitable, Callable, Sequence
from http import HTTPStatus
from typing import Literal

from starlette.concurrency import run_in_threadpool
from starlette.datastructures import MutableHeaders, Secret
from starlette.exceptions import HTTPException
from starlette.requests import ClientDisconnect, HTTPConnection, Request
from starlette.responses import PlainTextResponse, Response
from starlette.status import WS_1013_TRY_AGAIN_LATER
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from ..client import handover
from ..client.errors import KlatchError
from ..client.greenlets import run_cancelable
from ..client.options import parse_paths
from ..session.block import end_abandoned_blocks
from ..session.sockets import WatchedSocket
from ..session.streams import WatchedStream, is_event_stream
from ..web.codec import Codec
from ..web.config import Config, UserSetting
from ..web.session import error_headers
from .session import DEFAULT_MAX_AGE, SCOPE_KEY, RequestSession, Shared, Workers

_REPLACED = (
    "Other code sets scope['session'] too, so logins and logouts would bypass klatch. Remove the other middleware for "
    "sessions, which a mounted admin site may add, or list its paths in exempt_paths and give it another cookie name. "
    "To empty the session, call request.session.clear()."
)


def _plain_page(error: KlatchError) -> Response:
    return PlainTextResponse(HTTPStatus(error.status).phrase)


async def _application_page(request: Request, error: KlatchError) -> Response:
    """Return the page that the application's exception handler makes for the error's status.

    The handler is called here, because Starlette does not apply such handlers to exceptions from middleware.
    """
    handlers = getattr(request.scope.get("app"), "exception_handlers", {})
    handler = handlers.get(error.status) or handlers.get(HTTPException)
    if not handler:
        return _plain_page(error)
    exception = HTTPException(error.status)
    exception.__cause__ = error
    if inspect.iscoroutinefunction(handler):
        return await handler(request, exception)
    response = await run_in_threadpool(handler, request, exception)
    # A handler may be an object with an async __call__, which iscoroutinefunction does not recognize.
    return await response if inspect.isawaitable(response) else response


class SessionMiddleware:
    """Loads request.session before the handler, and saves it before the response starts. It needs asyncio.

    A WebSocket or a stream of server-sent events is closed when its session ends.

    The arguments up to `partitioned` are those of Starlette's SessionMiddleware, and the package's README describes the
    others. `user` says where the session has the user's ID. It has no default, because klatch rotates the session's ID
    only at logins that it can see, and a wrong guess would allow session fixation. `application` is required
    too, except with `in_memory`. A wrong argument raises ValueError.
    """

    def __init__(
        self,
        app: ASGIApp,
        secret_key: str | Secret,
        session_cookie: str = "session",
        max_age: int | None = DEFAULT_MAX_AGE,
        path: str = "/",
        same_site: Literal["lax", "strict", "none"] = "lax",
        https_only: bool = False,
        domain: str | None = None,
        partitioned: bool = False,
        *,
        user: UserSetting,
        application: str | None = None,
        nodes: Sequence[str] | None = None,
        token: str | None = None,
        ca: str | None = None,
        timeout: float | None = None,
        discovery: bool | None = None,
        lock_paths: Sequence[str] = (),
        no_lock_paths: Sequence[str] = (),
        exempt_paths: Sequence[str] = (),
        on_error: Callable[[Request, KlatchError], Response | Awaitable[Response]] = _application_page,
        in_memory: bool = False,
    ) -> None:
        if not secret_key:
            raise ValueError("secret_key must not be empty")
        if max_age is not None and not (isinstance(max_age, int) and max_age > 0):
            raise ValueError("max_age must be a positive number of seconds, or None")
        options = {
            "APPLICATION": application,
            "USER": user,
            "NODES": nodes,
            "TOKEN": token,
            "CA": ca,
            "TIMEOUT": timeout,
            "DISCOVERY": discovery,
            "LOCK_PATHS": lock_paths,
            "NO_LOCK_PATHS": no_lock_paths,
            "IN_MEMORY": in_memory,
        }
        config = Config({key: value for key, value in options.items() if value is not None}, str.lower)
        self.app = app
        self._shared = Shared(config, Codec([str(secret_key)]), session_cookie, max_age, Workers())
        self._exempt_paths = parse_paths(exempt_paths, "exempt_paths")
        self._on_error = on_error
        self._lifetime = f"; Max-Age={max_age}" if max_age else ""
        self._flags = f"path={path}; httponly; samesite={same_site}"
        if https_only:
            self._flags += "; secure"
        if domain is not None:
            self._flags += f"; domain={domain}"
        if partitioned:
            self._flags += "; partitioned"

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] not in ("http", "websocket"):
            await self.app(scope, receive, send)
            return
        client = self._shared.config.get_client()
        client.start()
        path = _route_path(scope)
        method = scope.get("method", "GET").upper()  # some servers and routers accept "post"
        is_exempt = self._exempt_paths.match(method, path)
        if "session" in scope and SCOPE_KEY not in scope and not is_exempt:
            raise RuntimeError(_REPLACED)
        session = RequestSession(self._shared, scope, path, {} if is_exempt else HTTPConnection(scope).cookies)
        scope[SCOPE_KEY] = session
        started = False
        stream: WatchedStream | None = None

        async def send_after_saving(message: Message) -> None:
            nonlocal started, stream
            if message["type"] == "http.response.start" and not is_exempt:
                await _save(session, scope, message["status"])
                # Copy the headers, because an application may send one Response object to all visitors.
                message = {**message, "headers": list(message.get("headers", ()))}
                self._add_headers(session, MutableHeaders(raw=message["headers"]))
            started = True
            session.is_streaming = message["type"] == "http.response.start" or message.get("more_body", False)
            await (stream.send if stream else send)(message)
            if session.session_key and _begins_event_stream(message):
                stream = WatchedStream(lambda: session.remote, send)

        try:
            if not is_exempt:
                with handover.reader_for(scope, client.checker):
                    await _open(session, method, path, scope.get("query_string", b""))
                scope["session"] = session.data
            if session.is_websocket and session.session_key:
                await WatchedSocket(lambda: session.remote, receive, send_after_saving).serve(self.app, scope)
            else:
                await self.app(scope, receive, send_after_saving)
        except Exception as raised:
            if stream and stream.has_ended and _is_disconnect(raised):
                return
            # Another middleware may have wrapped the KlatchError, as in an ExceptionGroup. So if the exception is of
            # another type, use the error that the session has recorded, if any.
            error = raised if isinstance(raised, KlatchError) else session.error
            if started or not error or error.status == HTTPStatus.INTERNAL_SERVER_ERROR:
                raise
            error.log()
            if session.is_websocket and "websocket.http.response" not in scope.get("extensions", {}):
                await send({"type": "websocket.close", "code": WS_1013_TRY_AGAIN_LATER})
            else:
                page = await self._error_page(session, scope, error)
                await page(scope, receive, send)
        finally:
            try:
                if stream:
                    await stream.stop()
                await end_abandoned_blocks(session.remote.locks)
            finally:
                await session.aunlock()

    async def _error_page(self, session: RequestSession, scope: Scope, error: KlatchError) -> Response:
        session.fail(error)
        scope["session"] = session.data
        response = _plain_page(error) if session.is_websocket else self._on_error(Request(scope), error)
        if inspect.isawaitable(response):
            response = await response
        response.status_code = error.status
        response.headers.update(error_headers(error))
        response = copy.copy(response)
        response.raw_headers = list(response.raw_headers)  # on_error may return the same response to each visitor
        self._add_headers(session, MutableHeaders(raw=response.raw_headers))
        return response

    def _add_headers(self, session: RequestSession, headers: MutableHeaders) -> None:
        cookies = session.cookies()
        if cookies or session.data.accessed:
            headers.add_vary_header("Cookie")
        for name, value in cookies.items():
            lifetime = self._lifetime if value else "; expires=Thu, 01 Jan 1970 00:00:00 GMT"
            headers.append("Set-Cookie", f"{name}={value or 'null'}; {self._flags}{lifetime}")


async def _open(session: RequestSession, method: str, path: str, query: bytes) -> None:
    if session.session_key:
        session.begin_action(method, path, query, None)
        if not session.is_websocket and session.config.is_locked(method, path):
            await session.run(functools.partial(session.open, locked=True))
        elif (action := session.remote.locks.action) and not action.is_link:
            await session.run(session.open)  # if a cancellation stopped this load, nobody would return its turn
        else:
            await run_cancelable(session.open)


async def _save(session: RequestSession, scope: Scope, status: int) -> None:
    """Save the session and release its lock, before the response starts.

    This runs inside the application's call of send(). If the save fails, that call raises the error, so the response's
    stream and background tasks do not run.
    """
    if scope.get("session") is not session.data:
        raise RuntimeError(_REPLACED)
    step = session.last_step(status)
    if step or ((action := session.remote.locks.action) and action.has_turn):
        session.route = _pattern_of(session.route, scope)
    if step:
        await session.run(step)
    await session.aunlock()


def _begins_event_stream(message: Message) -> bool:
    if message["type"] == "http.response.start":
        for name, value in message.get("headers", ()):
            if name.lower() == b"content-type":
                return is_event_stream(value.decode("latin-1"))
    return False


def _is_disconnect(error: Exception) -> bool:
    """Report whether an error only says that a response could not be sent. Task groups wrap such errors."""
    _, others = ExceptionGroup("", [error]).split((OSError, ClientDisconnect))
    return others is None


def _route_path(scope: Scope) -> str:
    """Return the path as the application's routes name it."""
    # Starlette's route /cart also matches /cart%0A. Remove that newline, or the request would avoid a lock on /cart.
    path = scope["path"].removesuffix("\n")
    root = scope.get("root_path", "")
    return path.removeprefix(root) if f"{path}/".startswith(f"{root}/") else path


def _pattern_of(path: str, scope: Scope) -> str:
    """Turn /items/7 into /items/{id}, the route under which the nodes list the request's conflicts.

    The pattern is rebuilt from the path, because that of the matched route lacks the prefix of an enclosing Mount.
    """
    names = {str(value): f"{{{name}}}" for name, value in scope.get("path_params", {}).items() if value != ""}
    return "/".join(names.get(segment, segment) for segment in path.split("/"))
