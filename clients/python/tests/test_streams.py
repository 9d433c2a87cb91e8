"""Server-sent events and plain WebSockets whose session ends. The tests run each check themselves."""

import asyncio
import itertools
import threading
from collections.abc import AsyncIterator, Iterator
from unittest import TestCase

import flask
import simple_websocket
from asgiref.sync import sync_to_async
from asgiref.testing import ApplicationCommunicator
from django.contrib import auth
from django.http import HttpRequest, StreamingHttpResponse
from django.test import RequestFactory, SimpleTestCase
from fastapi.responses import StreamingResponse
from werkzeug.serving import make_server

import klatch.django

from . import browser as django
from .test_sockets import MAX_WAIT, manual_checks
from .web.sites import ASGISite, Browser, FlaskSite, clear, increment, pop, put, unique

EVENTS = "text/event-stream; charset=utf-8"


def logged_in(site: FlaskSite | ASGISite) -> Browser:
    browser = Browser(site)
    browser.visit(put(user=unique(), n=0))
    return browser


async def parts_of(queue: asyncio.Queue[bytes]) -> AsyncIterator[bytes]:
    while True:
        yield await queue.get()


class ASGITests(SimpleTestCase):
    async def test_logout_ends_events(self) -> None:
        check = manual_checks(self)
        for version, step in itertools.product(("2.3", "2.4"), (clear, pop("user"))):
            site = ASGISite()
            queue: asyncio.Queue[bytes] = asyncio.Queue()
            response = StreamingResponse(parts_of(queue), media_type=EVENTS)
            site.app.router.add_route("/", response)
            browser = await asyncio.to_thread(logged_in, site)
            scope = {"type": "http", "asgi": {"spec_version": version}, "method": "GET", "path": "/"}
            headers = [(b"cookie", browser.headers["Cookie"].encode())]
            stream = ApplicationCommunicator(site.app, scope | {"query_string": b"", "headers": headers})
            self.assertEqual((await stream.receive_output(MAX_WAIT))["status"], 200)

            await asyncio.to_thread(browser.visit, increment)
            await asyncio.to_thread(check)
            queue.put_nowait(b"before")
            self.assertEqual((await stream.receive_output(MAX_WAIT))["body"], b"before")
            await asyncio.to_thread(browser.visit, step)
            await asyncio.to_thread(check)
            self.assertFalse((await stream.receive_output(MAX_WAIT))["more_body"])
            queue.put_nowait(b"after")
            await stream.wait(MAX_WAIT)  # the handler ends without an error
            self.assertTrue(stream.output_queue.empty())


class DjangoTests(SimpleTestCase):
    def setUp(self) -> None:
        self.check = manual_checks(self)
        self.browser = django.Browser(_auth_user_id=unique())

    def open(self, content: Iterator[bytes] | AsyncIterator[bytes], content_type: str) -> StreamingHttpResponse:
        def view(request: HttpRequest) -> StreamingHttpResponse:
            django.load(request)
            return StreamingHttpResponse(content, content_type=content_type)

        request = RequestFactory().get("/", headers={"Cookie": f"sessionid={self.browser.key}"})
        return klatch.django.SessionMiddleware(view)(request)

    def log_out(self) -> None:
        self.browser.visit(auth.logout)
        self.check()

    def test_logout_ends_events_but_no_download(self) -> None:
        events, download = (iter(self.open(itertools.repeat(b"x"), kind)) for kind in (EVENTS, "text/csv"))
        for _ in range(2):
            self.assertEqual((next(events), next(download)), (b"x", b"x"))
            self.check()
        self.log_out()
        self.assertEqual((next(events, None), next(download)), (None, b"x"))

    async def test_logout_ends_the_wait_for_an_event(self) -> None:
        queue: asyncio.Queue[bytes] = asyncio.Queue()
        events = aiter(await sync_to_async(self.open)(parts_of(queue), EVENTS))
        queue.put_nowait(b"before")
        self.assertEqual(await anext(events), b"before")
        waiting = asyncio.ensure_future(anext(events, None))
        await sync_to_async(self.log_out)()
        self.assertIsNone(await asyncio.wait_for(waiting, MAX_WAIT))


class FlaskTests(TestCase):
    def setUp(self) -> None:
        self.check = manual_checks(self)
        self.site = FlaskSite()

    def test_logout_ends_events_that_read_the_session_late(self) -> None:
        closed = threading.Event()

        def content() -> Iterator[str]:
            try:
                yield from itertools.repeat(flask.session["user"])
            finally:
                closed.set()

        self.site.app.add_url_rule(
            "/", "events", lambda: (flask.stream_with_context(content()), {"Content-Type": EVENTS})
        )
        browser = logged_in(self.site)
        with self.site.app.test_client(use_cookies=False).get("/", headers=browser.headers) as response:
            events = response.iter_encoded()
            for _ in range(2):
                self.check()
                self.assertTrue(next(events))
            browser.visit(pop("user"))
            self.check()
            self.assertIsNone(next(events, None))
        self.assertTrue(closed.is_set())

    def test_logout_closes_a_plain_websocket(self) -> None:
        closed = threading.Event()

        @self.site.app.route("/", websocket=True)
        def echo() -> str:
            """Do what Flask-Sock does."""
            server = simple_websocket.Server(flask.request.environ)
            try:
                while server.receive():
                    server.send(flask.session["user"])
            except simple_websocket.ConnectionClosed:
                closed.set()
            return ""

        server = make_server("127.0.0.1", 0, self.site.app, threaded=True)
        server.log = lambda *_: None
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        browser = logged_in(self.site)
        client = simple_websocket.Client(f"ws://127.0.0.1:{server.port}/", headers=browser.headers)
        self.addCleanup(client.sock.close)
        for _ in range(2):
            self.check()
            client.send("who")
            self.assertTrue(client.receive(MAX_WAIT))
        browser.visit(clear)
        self.check()
        self.assertTrue(closed.wait(MAX_WAIT))
        self.assertRaises(simple_websocket.ConnectionClosed, client.receive, MAX_WAIT)
