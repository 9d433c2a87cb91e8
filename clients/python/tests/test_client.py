"""The rules of docs/contributing/clients.md. For the key of these calls, the nodes sort as d, b, a, c."""

import contextlib
import os
import queue
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import warnings
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from unittest import mock

from django.core.exceptions import ImproperlyConfigured
from django.test import SimpleTestCase
from django.views.debug import ExceptionReporter

from klatch.client.cluster import Cluster, Settings, sort_addresses
from klatch.client.connection import Request, time_until
from klatch.client.pool import Kind, Pool
from klatch.django import KlatchError, SessionMiddleware, health
from klatch.django.conf import RedactedClient

from . import NODE
from .browser import Browser, load, login, put
from .fake_nodes import Clock, FakeNode, close_after, hang, ok, problem, reset, respond

TOKEN = "t0ken"

unavailable = problem(503, "store-unavailable")
locked = problem(423, "session-locked")


class FakeClusterCase(SimpleTestCase):
    """The client's clock moves only when it backs off or the test says so, and the test starts each round."""

    def setUp(self):
        self.enterContext(self.settings(KLATCH={}))  # closes the client of earlier tests
        self.enterContext(mock.patch.object(Cluster, "start"))
        self.clock = Clock()
        for module in ("address", "call", "client", "cluster"):
            self.enterContext(mock.patch(f"klatch.client.{module}.time", self.clock))
        # A socket's timeout is real, and must not expire on a slow machine.
        self.fake_timeouts = self.enterContext(contextlib.ExitStack())
        fakes = {"time": self.clock, "time_until": lambda deadline: time_until(deadline) + 600}
        for module in ("connection", "pool"):
            self.fake_timeouts.enter_context(mock.patch.multiple(f"klatch.client.{module}", **fakes))

    def node(self, name, *script, tls=None):
        node = self.enterContext(FakeNode(name, script, tls))
        self.addCleanup(node.shutdown)
        return node

    def after(self, seconds, step):
        return lambda request: self.clock.sleep(seconds) or step(request)

    def connect(self, *nodes, ca=None, timeout=10, discovery=True):
        self.klatch = RedactedClient(Settings([str(node) for node in nodes], TOKEN, ca, timeout, discovery))
        self.addCleanup(self.klatch.cluster.close)
        self.round()

    def round(self, seconds=0):
        self.clock.now += seconds
        self.klatch.cluster.refresh()
        self.klatch.cluster.settle(60)

    def use_real_timeouts(self):
        """Make one call first, so that a slow machine cannot make the next time out before it has a connection."""
        self.fake_timeouts.close()
        [address] = self.klatch.cluster.addresses
        address.send(Request("GET", "/", {}), 600, 600, waiting=False)

    def certificate(self):
        """Return a server's TLS context, and the file with its certificate."""
        directory = self.enterContext(tempfile.TemporaryDirectory())
        command = "openssl req -x509 -newkey ed25519 -nodes -keyout key -out cert -subj /CN=test -addext"
        names = "subjectAltName=DNS:seed.test,DNS:b.test"
        subprocess.run([*command.split(), names], cwd=directory, check=True, capture_output=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(f"{directory}/cert", f"{directory}/key")
        return tls, f"{directory}/cert"

    def fake_dns(self, *ips):
        """Return a mock that gives the addresses of seed.test."""
        lookup = mock.Mock(return_value=ips)
        original = socket.getaddrinfo

        def getaddrinfo(host, *args, **kwargs):
            return [original(ip, *args, **kwargs)[0] for ip in (lookup() if host == "seed.test" else [host])]

        self.enterContext(mock.patch("socket.getaddrinfo", getaddrinfo))
        return lookup

    def read(self):
        return self.klatch.call("GET /v1/session", "secret", {})

    def save(self):
        return self.klatch.call("POST /v1/session/save", "secret", {"Idempotency-Key": "key"}, {})

    def lock(self):
        return self.klatch.call("POST /v1/session/lock", "secret", {}, {})

    def logout(self):
        return self.klatch.call("POST /v1/session/rotate", "secret", {}, {}, logout=True)

    def states(self):
        return [f"{node['name']} {node['state']}" for node in self.klatch.health()["nodes"]]

    def failed_attempts(self, node, call):
        node.calls.clear()
        self.assertRaisesMessage(KlatchError, "unavailable", call)
        return len(node.calls)


class CallTests(FakeClusterCase):
    def test_refusal_before_the_end_of_the_request_is_final(self):
        self.connect(NODE)
        with self.assertRaisesMessage(KlatchError, "too-large"):
            self.klatch.call("POST /v1/sessions", "secret", {}, {"attributes": {"a": "x" * (16 << 20)}})

    def test_failed_node_is_skipped_until_its_next_probe(self):
        def stall(request):
            self.clock.now += 3
            request.socket.sendall(b"H")  # makes the client look at the clock

        whole = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"
        cut = [close_after(whole[:i]) for i in range(len(whole))]
        a, b = self.node("a"), self.node("b")
        for i, fault in enumerate([*cut, stall, unavailable, respond(502), close_after(b"-ERR unknown command\r\n")]):
            with self.subTest(fault=i):
                b.script = [fault, ok]
                b.calls.clear()
                self.connect("http://127.0.0.1:1", a, b)
                self.save()
                self.assertEqual(a.calls.pop().headers["Idempotency-Key"], "key")
                self.save()
                self.assertEqual(len(b.calls), 1)
                self.round()
                self.save()
                counters = [self.klatch.health()[name] for name in ("calls", "retries", "failures")]
                self.assertEqual([b.connections, *counters], [2, 3, 1, 0])
                self.klatch.cluster.close()

    def test_refusal_is_retried_only_if_that_can_help(self):
        a, b, c = map(self.node, "abc")
        self.connect(a, b, c)
        for step, want in (
            (problem(503, "store-unavailable", clusterWide=True), (503, 1)),
            (problem(429, "too-many-requests", clusterWide=True), (503, 1)),
            (problem(503, "store-partial"), (503, 2)),
            (problem(500, "session-corrupt"), (409, 1)),
            *[(respond(status), (500, 1)) for status in (307, 401, 404, 501, 507)],
            *[(step, (200, 5)) for step in (respond(429), problem(503, "overloaded"), problem(409, "request-running"))],
        ):
            a.script = b.script = c.script = [step] * 4 + [ok, ok]
            try:
                status = self.save().status
            except KlatchError as error:
                status = error.status
            self.assertEqual((status, 6 - len(a.script)), want)
        self.assertEqual((b.connections, self.klatch.health()["failures"]), (1, 5))

    def test_retry_avoids_the_idle_connections(self):
        node = self.node("a", lambda request: self.read() and ok(request), ok, unavailable, ok)
        self.connect(node)
        self.read()
        self.read()
        self.assertEqual(node.connections, 3)

    def test_wait_for_a_connection_does_not_shorten_the_time_to_respond(self):
        self.connect(self.node("a"))
        pool = self.klatch.cluster.addresses[0].pool  # the probes of other tests' clients must not move the clock
        wait = pool._acquire

        def wait_long(*args):
            is_open = wait(*args)
            self.clock.sleep(3)
            return is_open

        with mock.patch.object(pool, "_acquire", wait_long):
            self.read()
        self.assertEqual(self.clock.pauses, [3])

    def test_connection_that_was_closed_or_got_bytes_while_idle_costs_no_attempt(self):
        node = self.node("a")
        self.connect(node)
        self.read()
        for step in (reset, respond(200, {"of": "someone else"})):
            step(node.calls[-1])
            self.assertEqual(self.read().body, b"{}")
        self.assertEqual((node.connections, self.klatch.health()["retries"]), (3, 0))

    def test_new_connections_resume_the_tls_session(self):
        def record(step):
            return lambda request: resumed.append(request.socket.session_reused) or step(request)

        resumed = []
        tls, ca = self.certificate()
        node = self.node("a", *map(record, [unavailable, unavailable, ok]), tls=tls)
        self.fake_dns("127.0.0.1")
        self.connect(f"https://seed.test:{node.server_port}", ca=ca)
        self.read()
        self.read()
        self.assertEqual((resumed, node.connections), ([True] * 4, 3))

    def test_request_larger_than_the_socket_buffer_arrives_over_tls(self):
        tls, ca = self.certificate()
        node = self.node("a", tls=tls)
        self.fake_dns("127.0.0.1")
        self.connect(f"https://seed.test:{node.server_port}", ca=ca)
        body = {"a": os.urandom(8 << 20).hex()}
        self.klatch.call("POST /v1/sessions", "secret", {}, body)
        self.assertEqual([call.body == body for call in node.calls], [True])

    def test_new_process_fails_early_only_if_no_single_restart_explains_the_silence(self):
        def send(pool, request, kind, timeout, limit, is_healthy):
            if kind is not Kind.PROBE:
                self.clock.now += min(timeout, limit)
            raise ConnectionRefusedError if request.headers["Host"].endswith(":9") else TimeoutError

        self.enterContext(mock.patch.object(Pool, "send", send))
        for hosts, want in (
            (["127.0.0.1:1", "127.0.0.1:2"], 3),
            (["127.0.0.1:1"], 10),
            (["127.0.0.1:1", "[::1]:1"], 10),
            (["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:9"], 10),
        ):
            self.clock.now = 0
            self.connect(*[f"http://{host}" for host in hosts])
            self.assertRaises(KlatchError, self.read)
            self.assertAlmostEqual(self.clock.now, want, msg=hosts)

    def test_idle_connection_is_closed(self):
        node = self.node("a")
        self.connect(node)
        for seconds, want in ((0, 1), (29, 1), (30, 2)):
            self.round(seconds)
            self.read()
            self.assertEqual(node.connections, want)

    def test_wait_for_a_lock_does_not_prolong_an_outage(self):
        self.connect(self.node("a", unavailable))
        with mock.patch("klatch.client.call._random.uniform", min):
            self.assertRaises(KlatchError, self.lock)
        self.assertEqual([*self.clock.pauses[:7], self.clock.now], [0.025, 0.05, 0.1, 0.2, 0.4, 0.5, 0.5, 10])

    def test_silent_node_times_out(self):
        self.connect(self.node("a", ok, hang), timeout=0.02)
        self.use_real_timeouts()
        self.assertRaisesMessage(KlatchError, "no response in time", self.read)

    def test_dripping_response_times_out(self):
        for start in (b"HTTP/1.1 200 OK\r\nName:", b"HTTP/1.1 200 OK\r\n\r\n{"):

            def drip(request, start=start):
                request.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                request.socket.sendall(start)
                for _ in range(1000):
                    request.socket.sendall(b" ")
                    time.sleep(0.002)
                reset(request)

            self.connect(self.node("a", ok, drip), timeout=0.02)  # too short for a retry, which would need a connection
            self.use_real_timeouts()
            self.assertRaisesMessage(KlatchError, "no response in time", self.read)

    def test_calls_fail_fast_once_no_node_has_been_ready_for_the_timeout(self):
        node = self.node("a", unavailable)
        self.connect(node)
        node.probe = respond(503)
        for seconds in (0, 5, 4.99):
            self.round(seconds)
        self.assertEqual(self.failed_attempts(node, self.read), 1, "a call in flight")
        self.assertEqual(self.failed_attempts(node, self.read), 1)
        node.probe = reset
        self.round()
        self.assertEqual(self.failed_attempts(node, self.read), 0)
        self.assertEqual(self.failed_attempts(node, self.logout), 1)
        self.clock.now += 11  # as in a suspended process
        self.assertGreater(self.failed_attempts(node, self.read), 1)
        for seconds in (0, 6, 6):
            self.round(seconds)
        node.probe = ok
        self.round()
        self.assertGreater(self.failed_attempts(node, self.read), 1)

    def test_successful_call_postpones_failing_fast(self):
        node = self.node("a")
        node.probe = reset
        self.connect(node)
        for _ in range(2):
            self.round(9)
            self.read()

    def test_only_reads_and_logouts_are_retried_after_a_write_has_timed_out(self):
        node = self.node("a")
        self.connect(node)
        for recover, script in ((self.save, [ok]), (self.logout, [unavailable, ok]), (lambda: self.round(10), [])):
            self.clock.now += 1
            node.script = [unavailable]
            self.assertGreater(self.failed_attempts(node, self.save), 1)
            node.script = [unavailable, ok, unavailable]
            self.read()
            self.assertEqual(self.failed_attempts(node, self.save), 1)
            node.script = script
            recover()
        node.script = [unavailable, ok]
        self.save()

    def test_call_waits_only_after_423_and_survives_the_loss_of_its_node(self):
        node = self.node("a", locked, self.after(13, locked), locked, ok)
        self.connect(node)
        self.assertRaisesMessage(KlatchError, "session-locked", self.lock)
        self.save()
        waits = [call.body.get("wait") or call.path.split("?")[1] for call in node.calls]
        self.assertEqual(waits, ["0s", "13000ms", "wait=0s", "wait=13000ms"])
        node.script = [locked, self.after(16, reset), locked, ok]
        self.lock()
        self.assertEqual(self.klatch.health()["failures"], 0)

    def test_deadline_ends_a_wait_with_the_last_423(self):
        for seconds in (6.9, 7):  # the time ends in a backoff, or in an attempt
            self.connect(self.node("a", locked, self.after(16, reset), locked, self.after(seconds, locked)))
            self.assertRaisesMessage(KlatchError, "session-locked", self.save)

    def test_waiter_leaves_a_node_that_a_probe_finds_unreachable(self):
        def fail_probe(request):
            b.probe = reset
            self.round()
            ok(request)  # too late

        a, b = self.node("a"), self.node("b", locked, fail_probe)
        self.connect(a, b)
        self.lock()
        self.assertEqual(len(a.calls), 1)

    def test_store_partial_is_not_retried_on_another_address_of_the_same_node(self):
        partial = problem(503, "store-partial")
        self.connect(self.node("b", partial), self.node("b", partial), self.node("a"))
        self.save()

    @mock.patch("klatch.client.pool.MAX_IN_FLIGHT", 2)
    def test_connections_are_bounded_and_waiters_have_their_own(self):
        waiting = queue.Queue()
        node = self.node("a", lambda request: locked(request) if request.body["wait"] == "0s" else waiting.put(request))
        self.connect(node, timeout=600)
        with ThreadPoolExecutor(20) as threads:
            waiters = [threads.submit(self.lock) for _ in range(2)]
            requests = [waiting.get(timeout=60) for _ in waiters]
            self.assertRaisesMessage(KlatchError, "session-locked", self.lock)  # it polls
            node.script = [ok]
            list(threads.map(lambda _: self.save(), range(40)))
            for request in requests:
                ok(request)
        self.assertEqual([waiter.result().status for waiter in waiters], [200, 200])
        self.assertLessEqual(node.connections, 4)


class ClusterTests(FakeClusterCase):
    def test_addresses_sort_by_health_host_hash_and_origin(self):
        def address(id, rank=0, local=False, learned=False):
            return SimpleNamespace(id=id, rank=rank, local=local, learned=learned)

        want = [address("c", local=True), address("d", learned=True), *map(address, "dbac"), address("d", 1, True)]
        self.assertEqual(sort_addresses(want[::-1], "secret"), want)

    def test_seed_leads_to_its_successors_which_get_its_host_but_not_its_path(self):
        a, b, c = map(self.node, "abc")
        a.members = [a.member, b.member]
        self.connect(f"{a}/prefix/")
        self.assertEqual([*self.states(), a.requests[0].path], ["a ready", "b ready", "/prefix/readyz"])
        a.probe = reset
        b.list = unavailable
        self.round()
        self.assertEqual(self.states(), ["a unreachable", "b ready"])
        b.list = respond(200, {"members": [c.member]})
        self.round()
        self.read()
        self.assertEqual(self.states(), ["a unreachable", "c ready"])
        self.assertEqual({request.headers["Host"] for request in c.requests}, {a.address})
        got = [(request.path, request.headers["Authorization"]) for request in c.requests]
        self.assertEqual(
            got, [("/readyz", None), ("/v1/members", f"Bearer {TOKEN}"), ("/v1/session", f"Bearer {TOKEN}")]
        )

    def test_probe_that_is_cut_off_fails(self):
        node = self.node("a")
        node.probe = close_after(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{")
        self.connect(node)
        self.assertFalse(self.klatch.health()["available"])

    def test_no_members_are_listed_without_discovery(self):
        node = self.node("a")
        self.connect(node, discovery=False)
        self.assertEqual([request.path for request in node.requests], ["/readyz"])

    def test_call_names_the_member_and_its_listed_host_beside_a_malformed_member(self):
        a, b = self.node("a"), self.node("b", problem(421, "wrong-member"))
        a.members = [{"id": "c", "address": "${POD_IP}:7070"}, b.member | {"host": "shop.test"}]
        a.members += [b.member | {name: "x\r\nA: b"} for name in ("id", "address", "host", "serverName")]
        self.connect(a)
        self.assertEqual(self.states(), ["a ready", "b ready"])
        self.read()
        self.assertEqual(b.calls[0].headers["Host"], "shop.test")
        self.assertEqual(b.calls[0].headers["Klatch-Member"], "b")
        self.assertIsNone(a.calls[0].headers["Klatch-Member"])  # it may be a load balancer

    def test_learned_address_gets_calls_only_while_it_is_verified(self):
        a, b, stranger = map(self.node, "abx")
        a.members = b.members = [b.member, stranger.member | {"id": "d"}]
        self.connect(a)
        with self.assertNoLogs("klatch"):
            for fault in (reset, respond(401), respond(403), respond(421)):
                a.script = [unavailable, unavailable, ok]
                b.script = [fault]
                self.read()
                self.assertEqual(len(b.calls), 1)
                b.calls.clear()
                self.round()
        self.read()
        b.list = respond(401)
        self.round()
        self.read()
        self.assertEqual(len(b.calls), 1)
        got = {(request.path, request.headers["Authorization"]) for request in stranger.requests}
        self.assertEqual(got, {("/readyz", None)})

    def test_name_keeps_all_its_addresses_while_lookups_fail_or_hang(self):
        node = self.node("a")
        lookup = self.fake_dns("::1")
        self.connect(f"http://seed.test:{node.server_port}")
        lookup.side_effect = [["::1", "127.0.0.1"], socket.gaierror()]
        self.round()
        self.round()
        done = threading.Event()
        lookup.side_effect = lambda: done.wait() and []
        self.klatch.cluster.refresh()
        self.klatch.cluster.refresh()
        self.read()
        addresses = [entry["address"] for entry in self.klatch.health()["nodes"]]
        done.set()
        self.klatch.cluster.settle(60)
        self.assertEqual(addresses, [node.address, f"[::1]:{node.server_port}"])
        self.assertEqual((lookup.call_count, node.calls[0].headers["Host"]), (4, f"seed.test:{node.server_port}"))

    def test_certificate_of_a_member_is_verified_for_its_own_name(self):
        tls, ca = self.certificate()
        a, b, c, d = (self.node(name, tls=tls) for name in "abcd")
        a.members = [b.member | {"serverName": "b.test"}, c.member | {"serverName": "c.test"}, d.member]
        self.fake_dns("127.0.0.1")
        self.connect(f"https://seed.test:{a.server_port}", ca=ca)
        self.read()
        self.assertEqual(self.states(), ["a ready", "b ready", "c unreachable", "d unreachable"])
        self.assertIn("not valid for 'c.test'", self.klatch.health()["nodes"][2]["cause"])
        self.assertEqual(b.calls[0].headers["Host"], f"seed.test:{a.server_port}")
        with self.assertLogs("klatch") as log:
            self.connect(f"https://seed.test:{a.server_port}")
        self.assertIn("certificate verify failed", log.output[0])

    def test_log_has_changes_and_no_token(self):
        node = self.node("a", lambda request: respond(502, dict(request.headers))(request))
        ready = node.probe
        with self.assertLogs("klatch") as log:
            self.connect(node)
            node.probe = respond(503, {"node": "a", "state": "draining"})
            for _ in range(2):
                self.round()
                try:
                    self.read()
                except KlatchError:
                    frames = ExceptionReporter(None, *sys.exc_info()).get_traceback_data()["frames"]
                    self.assertNotRegex(str([frame["vars"] for frame in frames[1:]]), f"{TOKEN}|'secret'")
            node.probe = ready
            node.script = [ok]
            for _ in range(3):
                self.round(6)
                self.read()
        want = [
            "klatch: ready nodes: a",
            "klatch: node a is not ready: draining",
            "klatch: calls are failing: unavailable: a: unexpected response with status 502",
            "klatch: node a is ready",
            "klatch: calls succeed again",
        ]
        self.assertEqual([record.message.replace(f" ({node.address})", "") for record in log.records], want)

    def test_return_of_a_member_is_logged_although_it_has_left_the_list(self):
        a, b = map(self.node, "ab")
        a.members = [b.member]
        self.connect(a)
        with self.assertLogs("klatch") as log:
            for members, probe in (([b.member], reset), ([], reset), ([b.member], b.probe)):
                a.members = members
                b.probe = probe
                self.round()
        self.assertEqual(log.records[-1].message, f"klatch: node b ({b.address}) is ready")

    def test_script_ignores_proxies_and_exits_although_a_probe_hangs(self):
        node = self.node("a")
        node.probe = hang
        script = (
            "import django.conf; django.conf.settings.configure(KLATCH={'TIMEOUT': 600});"
            "from klatch.client import address; from klatch.django import conf;"
            "address.PROBE_TIMEOUT = 3600; conf.get_client().call('GET /', '', {})"
        )
        env = {"KLATCH_NODES": str(node), "http_proxy": "http://127.0.0.1:1"}
        result = subprocess.run([sys.executable, "-c", script], env=env, capture_output=True, timeout=120)
        self.assertEqual((result.returncode, result.stderr), (0, b""))


class RealNodeTests(SimpleTestCase):
    def test_write_with_a_lost_response_is_repeated(self):
        lost = set()
        original = Pool.send

        def lose_once(pool, request, *args):
            response = original(pool, request, *args)
            key = request.headers.get("Idempotency-Key")
            if key and key not in lost:
                lost.add(key)
                raise TimeoutError
            return response

        with mock.patch.object(Pool, "send", lose_once):
            browser = Browser(a=1)
            browser.visit(put(b=2), path="/locked")
            browser.visit(login(1), lambda request: request.session.session_key, path="/locked")  # rotates, then saves
        # A repeated rotation returns no version for the snapshot, so the save after it takes two calls.
        self.assertEqual((len(lost), browser.read()), (5, {"a": 1, "b": 2}))

    def test_threads_start_with_the_first_request_and_not_before_a_server_forks(self):
        def names():
            return [thread.name for thread in set(threading.enumerate()) - before]

        before = set(threading.enumerate())
        with self.settings(KLATCH={"APPLICATION": "test", "NODES": [NODE]}):
            SessionMiddleware(load)
            self.assertEqual(names(), [])
            self.client.get("/", steps=[])
            self.assertIn("klatch-cluster", names())

    def test_forked_process_has_its_own_client(self):
        browser = Browser(a=1)
        with warnings.catch_warnings(action="ignore"):  # about threads
            child = os.fork()
        if child == 0:
            try:
                browser.visit(put(a=2))
            finally:
                os._exit(health()["calls"])
        self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), 2)
        self.assertEqual(browser.read(), {"a": 2})

    def test_wrong_settings_fail_at_startup(self):
        for options, message in (
            ({"NODE": []}, "unknown keys"),
            ({"APPLICATION": None}, "['APPLICATION'] must name"),
            *(({"APPLICATION": name}, "1 to 256 bytes") for name in ("", 1, "é" * 129, "a\nb", "\ud800")),
            ({"USER": None}, "['USER'] must be a function"),
            ({"NODES": []}, "list of URLs"),
            ({"NODES": ["127.0.0.1:7070"]}, "http://HOST:PORT"),
            ({"NODES": ["http://user:password@klatch"]}, "http://HOST:PORT"),
            ({"NODES": ["https://klatch"], "CA": "missing.pem"}, "missing.pem"),
            ({"TOKEN": "a\nb"}, "single line"),
            ({"TIMEOUT": "1s"}, "seconds"),
            ({"DISCOVERY": "no"}, "true or false"),
            ({"LOCK_PATHS": "/cart"}, "path prefixes"),
            *(
                ({"LOCK_PATHS": [entry]}, "without patterns")
                for entry in ("POST /cart/{id}", "/cart/<id>", "/cart/:id", "/cart/[id]", "/(a|b)", "/?a=1", "/a,/b")
            ),
        ):
            options = {"APPLICATION": "test"} | options
            with self.settings(KLATCH=options), self.assertRaisesMessage(ImproperlyConfigured, message):
                SessionMiddleware(load)

    def test_unusable_token_file_fails_at_startup_unless_there_is_a_token(self):
        for file in ("missing", os.devnull):
            with mock.patch.dict(os.environ, KLATCH_TOKEN_FILE=file):
                with (
                    self.settings(KLATCH={"APPLICATION": "test"}),
                    self.assertRaisesRegex(ImproperlyConfigured, f"TOKEN_FILE: .*{file}"),
                ):
                    SessionMiddleware(load)
                with self.settings(KLATCH={"APPLICATION": "test", "TOKEN": TOKEN}):
                    SessionMiddleware(load)
