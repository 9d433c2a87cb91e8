"""Connections and their failures. The scenario suite in test/applications also covers TLS and tokens."""

import os
import socket
import warnings
from unittest import mock

from django.core.exceptions import ImproperlyConfigured
from django.test import SimpleTestCase

from klatch_django import SessionMiddleware
from klatch_django.conf import get_client
from klatch_django.transport import Connection, Node, Response

from . import NODE
from .browser import Browser, load, login, put, recorded_calls


def outage():
    return mock.patch.object(Node, "send", side_effect=ConnectionRefusedError)


@mock.patch("klatch_django.client.RETRY_PAUSE", 0)
class FailureTests(SimpleTestCase):
    def test_dead_node_is_skipped(self):
        for nodes in (["http://127.0.0.1:1", NODE], [NODE, "http://127.0.0.1:1"]):
            with self.settings(KLATCH={"NODES": nodes}):
                self.assertEqual(get_client().call("GET /readyz", "key", {}).status, 200)

    def test_silent_node_times_out(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            url = f"http://127.0.0.1:{silent.getsockname()[1]}"
            with self.settings(KLATCH={"NODES": [url], "TIMEOUT": 0.05}):
                Browser().visit(put(a=1), want=503)

    def test_frozen_node_delays_few_requests_briefly(self):
        browser = Browser(a=1)
        original = Node.send
        delays = []

        def send(node, request, timeout):
            if node.host != "frozen":
                return original(node, request, 60)
            delays.append((clock.monotonic(), timeout))
            if len(delays) == 2:
                browser.visit(load)  # while this request probes
            raise TimeoutError

        nodes = [NODE]
        nodes.insert(sum(browser.key.encode()) % 2, "http://frozen")
        with (
            self.settings(KLATCH={"NODES": nodes}),
            mock.patch("klatch_django.client.time") as clock,
            mock.patch.object(Node, "send", send),
        ):
            for now in (0, 20, 40):
                clock.monotonic.return_value = now
                browser.visit(load, path="/locked")
        self.assertEqual(delays, [(0, 5), (40, 5)])

    def test_long_wait_for_a_lock_follows_a_short_one(self):
        browser = Browser(a=1)
        locked = Response(423, None, b'{"type":"urn:klatch:error:session-locked"}')
        with mock.patch.object(Node, "send", return_value=locked), recorded_calls() as calls:
            browser.visit(path="/locked", want=503)
        self.assertEqual([body["wait"] for _, _, body in calls], ["2s", "13s"])

    def test_wait_for_a_lock_does_not_prolong_an_outage(self):
        browser = Browser(a=1)
        with mock.patch("klatch_django.client.time") as clock, outage() as send:
            clock.monotonic = lambda: clock.sleep.call_count  # each pause takes a second
            send.side_effect = lambda *args: Response(503, None, b"")
            browser.visit(path="/locked", want=503)
        self.assertEqual(clock.monotonic(), 10)

    def test_write_with_a_lost_response_is_repeated(self):
        lost = set()
        original = Connection.exchange

        def lose_once(connection, request, timeout):
            response = original(connection, request, timeout)
            if b"Idempotency-Key" in request and request not in lost:
                lost.add(request)
                raise TimeoutError
            return response

        with mock.patch.object(Connection, "exchange", lose_once):
            browser = Browser(a=1)
            browser.visit(put(b=2), path="/locked")
            browser.visit(login(1), path="/locked")
        self.assertEqual((len(lost), browser.read()), (3, {"a": 1, "b": 2}))


class ConnectionTests(SimpleTestCase):
    def test_connection_is_reused_but_not_after_a_fork(self):
        browser = Browser(a=1)
        with mock.patch("socket.create_connection", wraps=socket.create_connection) as connect:
            with warnings.catch_warnings(action="ignore"):  # about the thread that reads the node's log
                child = os.fork()
            if child == 0:
                try:
                    browser.visit(put(a=2))
                finally:
                    os._exit(connect.call_count)
            self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), 1)
            self.assertEqual((browser.read(), connect.call_count), ({"a": 2}, 0))

    def test_response_may_be_split_but_not_cut(self):
        def receive(*parts):
            return Connection(mock.Mock(recv=mock.Mock(side_effect=parts))).exchange(b"", 1)

        data = b"HTTP/1.1 200 OK\r\ncontent-length: 6\r\nKlatch-Proof: p\r\n\r\n{\r\n\r\n}"
        for i in range(1, len(data)):
            self.assertEqual(receive(data[:i], data[i:]), (200, "p", b"{\r\n\r\n}"))
            self.assertRaises(OSError, receive, data[:i], b"")

    def test_wrong_settings_fail_at_startup(self):
        for options, message in (
            ({"NODE": []}, "unknown keys"),
            ({"NODES": NODE}, "list of URLs"),
            ({"NODES": ["127.0.0.1:7070"]}, "http://HOST:PORT"),
            ({"NODES": ["https://klatch"], "CA": "missing.pem"}, "missing.pem"),
            ({"TOKEN": "a\nb"}, "single line"),
            ({"TIMEOUT": "1s"}, "seconds"),
            ({"LOCK_PATHS": "/cart"}, "path prefixes"),
        ):
            with self.settings(KLATCH=options), self.assertRaisesMessage(ImproperlyConfigured, message):
                SessionMiddleware(load)
