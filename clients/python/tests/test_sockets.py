"""WebSockets whose session ends. The tests run each check themselves, and do not wait for the watcher's thread."""

import asyncio
import json
import subprocess
import threading
from unittest import TestCase, mock

import channels.auth
import flask
import flask_login
import flask_socketio
from asgiref.sync import sync_to_async
from asgiref.testing import ApplicationCommunicator
from channels.generic.websocket import AsyncWebsocketConsumer
from channels.sessions import SessionMiddlewareStack
from django.contrib import auth
from django.contrib.auth.models import User
from django.core.exceptions import ImproperlyConfigured
from django.test import SimpleTestCase
from fastapi import WebSocket

import klatch.asgi
import klatch.django
from klatch.client import watcher
from klatch.client.watcher import Watch, Watcher
from klatch.django.conf import get_client
from klatch.flask.extension import config_of
from klatch.session.remote import RemoteSession
from klatch.session.sockets import login_of

from . import ADMIN_ADDRESSES, BINARY, NODE
from . import browser as django
from .test_outages import outage
from .web.sites import ASGISite, Browser, FlaskSite, clear, increment, pop, put, rotate, unique
from .web.test_flask import User as LoginUser
from .web.test_remember import new_site, restarted, who

MAX_WAIT = 60
CLOSED = {"type": "websocket.close", "code": 1008, "reason": "The session has ended"}


class Echo(AsyncWebsocketConsumer):
    async def receive(self, text_data):
        if text_data == "login":
            await channels.auth.login(self.scope, User(pk=301), "django.contrib.auth.backends.ModelBackend")
            await self.scope["session"].asave()
        await self.send(text_data)


class LoadsSession:
    """Stands in for Channels' AuthMiddleware, which would need users in the database."""

    def __init__(self, inner):
        self.inner = inner

    async def __call__(self, scope, receive, send):
        await scope["session"].aget("_auth_user_id")
        await self.inner(scope, receive, send)


CHANNELS = SessionMiddlewareStack(LoadsSession(klatch.django.WebSocketMiddleware(Echo.as_asgi())))


def log_out_by_command(user):
    subprocess.check_output([BINARY, "user", "logout", user, "--admin", ADMIN_ADDRESSES[NODE]])


def manual_checks(test):
    """Keep the watchers' threads from starting, and return a function that runs a check of each watcher in use."""
    test.enterContext(mock.patch.object(Watcher, "_run"))
    add = test.enterContext(mock.patch.object(Watcher, "add", autospec=True, side_effect=Watcher.add))
    return lambda: [each.check() for each in {call.args[0] for call in add.call_args_list}]


class Socket(ApplicationCommunicator):
    def __init__(self, app, cookie):
        super().__init__(
            app, {"type": "websocket", "path": "/", "query_string": b"", "headers": [(b"cookie", cookie.encode())]}
        )

    async def __aenter__(self):
        await self.send_input({"type": "websocket.connect"})
        assert (await self.receive_output(MAX_WAIT))["type"] == "websocket.accept"
        return self

    async def __aexit__(self, *_):
        await self.send_input({"type": "websocket.disconnect", "code": 1000})
        await self.wait(MAX_WAIT)

    async def is_served(self, text="hello"):
        await self.send_input({"type": "websocket.receive", "text": text})
        message = await self.receive_output(MAX_WAIT)
        if message == CLOSED:
            await self.wait(MAX_WAIT)  # the handler ends
            assert self.output_queue.empty()
            return False
        assert message["text"] == text, message
        return True


class ASGITests(SimpleTestCase):
    def setUp(self):
        self.check = manual_checks(self)
        self.user = unique()

    def browser(self, **options):
        site = ASGISite(**options)

        @site.app.websocket("/")
        async def echo(websocket: WebSocket):
            await websocket.accept()
            async for text in websocket.iter_text():
                if text == "reload":
                    await klatch.asgi.reload(websocket)
                await websocket.send_text(text)

        browser = Browser(site)
        browser.visit(put(user=self.user, n=0))
        return browser

    async def test_every_logout_closes_the_socket_and_nothing_else_does(self):
        for way, log_out in {
            "command": lambda browser: log_out_by_command(self.user),
            "clear": lambda browser: browser.visit(clear),
            "pop": lambda browser: browser.visit(pop("user")),
            "next user": lambda browser: browser.visit(put(user=unique())),
            "others": lambda browser: self.browser().visit(lambda web: web.logout_others()),
        }.items():
            browser = await asyncio.to_thread(self.browser)
            with self.subTest(way):
                async with Socket(browser.site.app, browser.headers["Cookie"]) as socket:
                    await asyncio.to_thread(browser.visit, increment)
                    await asyncio.to_thread(self.check)
                    await asyncio.to_thread(log_out, browser)
                    with outage():
                        await asyncio.to_thread(self.check)
                    self.assertTrue(await socket.is_served("reload"))
                    await asyncio.to_thread(self.check)
                    self.assertFalse(await socket.is_served())

    async def test_rotation_spares_the_socket_until_the_browser_has_the_new_cookie(self):
        browser = await asyncio.to_thread(self.browser)
        async with Socket(browser.site.app, browser.headers["Cookie"]) as socket:
            await asyncio.to_thread(browser.visit, rotate)
            await asyncio.to_thread(self.check)
            self.assertTrue(await socket.is_served())
            async with asyncio.timeout(MAX_WAIT):
                while await socket.is_served():  # for the node's grace period
                    await asyncio.sleep(0.5)
                    await asyncio.to_thread(self.check)
        async with Socket(browser.site.app, browser.headers["Cookie"]) as socket:
            await asyncio.to_thread(self.check)
            self.assertTrue(await socket.is_served())

    async def test_in_memory(self):
        browser = await asyncio.to_thread(self.browser, in_memory=True)
        async with Socket(browser.site.app, browser.headers["Cookie"]) as socket:
            for step, want in ((increment, True), (clear, False)):
                await asyncio.to_thread(browser.visit, step)
                await asyncio.to_thread(self.check)
                self.assertEqual(await socket.is_served(), want)


class ChannelsTests(SimpleTestCase):
    def setUp(self):
        self.check = sync_to_async(manual_checks(self))
        self.enterContext(mock.patch("channels.db.close_old_connections"))

    async def test_logout_closes_the_socket(self):
        browser = await sync_to_async(django.Browser)(_auth_user_id=unique())
        async with Socket(CHANNELS, f"sessionid={browser.key}") as socket:
            for step, want in ((django.put(a=1), True), (auth.logout, False)):
                await sync_to_async(browser.visit)(step)
                await self.check()
                self.assertEqual(await socket.is_served(), want)

    async def test_socket_that_logs_in_itself_follows_its_new_session(self):
        async with Socket(CHANNELS, "") as socket:
            self.assertTrue(await socket.is_served("login"))
            await self.check()
            self.assertTrue(await socket.is_served())
            await sync_to_async(klatch.django.logout_everywhere)(301)
            await self.check()
            self.assertFalse(await socket.is_served())

    async def test_missing_or_misplaced_middleware_is_named(self):
        misplaced = klatch.django.WebSocketMiddleware(SessionMiddlewareStack(Echo.as_asgi()))
        for app in (SessionMiddlewareStack(Echo.as_asgi()), misplaced):
            with (
                mock.patch.object(klatch.django.WebSocketMiddleware, "in_use", False),
                self.assertRaisesMessage(ImproperlyConfigured, "WebSocketMiddleware"),
            ):
                await app({"type": "websocket", "headers": []}, None, None)


class Connection:
    """A Socket.IO client that uses long polling."""

    def __init__(self, browser):
        self.browser = browser
        self.path = "/socket.io/?EIO=4&transport=polling"
        self.path += "&sid=" + json.loads(self.request("GET").text[1:])["sid"]
        assert self.exchange("40").startswith("40")

    def request(self, method, data=None):
        client = self.browser.site.app.test_client(use_cookies=False)
        return client.open(self.path, method=method, headers=self.browser.headers, data=data)

    def exchange(self, packet):
        self.request("POST", packet)
        response = self.request("GET")
        return response.text if response.status_code == 200 and response.text != "1" else None  # "1" means close

    def ask(self):
        """Return the server's reply to an event, or None if it has closed the connection."""
        reply = self.exchange('421["ask"]')
        return reply and json.loads(reply.removeprefix("431"))


class SocketIOTests(TestCase):
    def serve(self, site, reply, **options):
        socketio = flask_socketio.SocketIO(site.app, async_mode="threading", monitor_clients=False, **options)
        # Its timers for pings would keep the tests from exiting.
        self.enterContext(mock.patch("engineio.socket.Socket.schedule_ping"))
        self.disconnected = threading.Event()
        socketio.on_event("connect", lambda auth: bool(reply() or True))
        socketio.on_event("ask", lambda: [reply()])
        socketio.on_event("disconnect", lambda *_: self.disconnected.set())

    def test_logout_closes_the_connection(self):
        check = manual_checks(self)
        for manage_session in (True, False):
            for step in (pop("user"), clear):
                site = FlaskSite()
                self.serve(site, lambda: flask.session.get("user"), manage_session=manage_session)
                browser = Browser(site)
                user = unique()
                browser.visit(put(user=user, n=0))
                connection = Connection(browser.copy())
                check()
                self.assertEqual(connection.ask(), [[user]])
                browser.visit(step)
                check()
                self.assertTrue(self.disconnected.wait(MAX_WAIT))
                self.assertIsNone(connection.ask())

    def test_closed_connection_is_forgotten(self):
        check = manual_checks(self)
        site = FlaskSite()
        self.serve(site, lambda: flask.session.get("user"))
        browser = Browser(site)
        browser.visit(put(user=unique()))
        Connection(browser).request("POST", "1")
        with django.recorded_calls() as calls:
            check()
        self.assertEqual((calls, config_of(site.app).get_client().watcher._watches), ([], {}))

    def test_remember_cookie_logs_no_connection_in(self):
        site = new_site()
        self.serve(site, lambda: who(None))
        browser = Browser(site)
        browser.visit(lambda web: flask_login.login_user(LoginUser("ann"), remember=True))
        self.assertEqual(Connection(restarted(browser)).ask(), [[None]])


class WatcherTests(TestCase):
    def watch(self, own, close):
        remote = RemoteSession(get_client, "test", None)
        remote.create(unique(), {"user": unique()})
        watch = Watch(close)
        watch.login = login_of(remote, None)
        own.add(watch)
        return remote

    def test_thread_checks_by_itself(self):
        closed = threading.Event()
        with mock.patch.object(watcher, "CHECK_INTERVAL", 0.01):
            self.watch(Watcher(get_client()), closed.set).delete()
            self.assertTrue(closed.wait(MAX_WAIT))

    @mock.patch.multiple(watcher, BATCH_SIZE=10, MAX_READS=5)
    def test_calls_of_a_check_are_bounded_and_reads_take_turns(self):
        manual_checks(self)
        own = Watcher(get_client())
        closed = []
        remotes = [self.watch(own, lambda i=i: closed.append(i)) for i in range(20)]
        remotes[19].delete()
        remotes[18].save({"user": ""}, None)
        with django.recorded_calls() as calls:
            own.check()
        self.assertEqual((len(calls), closed), (2 + 5, [19]))
        for _ in range(3):
            own.check()
        self.assertEqual(closed, [19, 18])
