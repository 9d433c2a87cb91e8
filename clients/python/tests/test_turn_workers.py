"""Waits for turns leave half of a synchronous server's workers to other visitors."""

import contextlib
import json
import os
import queue
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import unittest
import wsgiref.simple_server
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import httpx

import klatch
from klatch.session.remote import id_of
from klatch.session.workers import place_to_wait

from .fake_nodes import FakeNode

TIMEOUT = 60

APPLICATION = """
import os
import flask
import klatch.session.action
from klatch.flask import Klatch

klatch.session.action.TURN_WAIT = 600
app = flask.Flask(__name__)
app.config.update(SECRET_KEY="test", KLATCH_APPLICATION="test", KLATCH_USER=None)
Klatch(app)

@app.post("/<name>")
def action(name):
    flask.session.get("cart")
    return "done"

@app.get("/pid")
def pid():
    return str(os.getpid())
"""


class FloodTests(unittest.TestCase):
    """The node is scripted, because a real one ends each wait after eight seconds, however slow the test is."""

    def setUp(self):
        self.events = queue.Queue()  # what has become of each POST: "waits", or its status
        self.free = threading.Event()
        self.node = FakeNode("a", [self.load], None)
        self.addCleanup(self.node.server_close)
        self.addCleanup(self.node.shutdown)

    def load(self, request):
        if request.headers["Klatch-Turn"] == "wait":
            self.events.put("waits")
            self.free.wait()
            request.socket.sendall(b"HTTP/1.1 304 Not Modified\r\n\r\n")
            return
        state = {"id": id_of(request.headers["Klatch-Session"]), "version": "1", "user": "", "attributes": {}}
        body = json.dumps(state)
        request.socket.sendall(
            f"HTTP/1.1 200 OK\r\nKlatch-Turn: busy\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
        )

    def start(self, *flags, setting=""):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        Path(directory, "shop.py").write_text(APPLICATION)
        # Gunicorn calls when_ready before it starts any worker, so each worker reports by itself.
        Path(directory, "gunicorn.conf.py").write_text(
            f"control_socket_disable = True\npost_worker_init = lambda worker: print(flush=True)\n{setting}\n"
        )
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        environment = {"KLATCH_NODES": str(self.node), "PYTHONPATH": str(Path(klatch.__file__).parents[1])}
        command = [sys.executable, "-m", "gunicorn", "--preload", "--timeout=0", "--log-level=critical", *flags]
        self.server = subprocess.Popen(
            [*command, f"--bind=fd://{listener.fileno()}", "shop:app"],
            cwd=directory,
            env=environment,
            pass_fds=[listener.fileno()],
            stdout=subprocess.PIPE,
        )
        self.enterContext(self.server)
        self.addCleanup(self.server.terminate)
        self.pool = self.enterContext(ThreadPoolExecutor(16))
        self.addCleanup(self.free.set)

    def await_workers(self, count):
        for _ in range(count):
            self.assertEqual(self.server.stdout.readline(), b"\n")

    def post(self, session):
        """Send a POST, and return what becomes of it."""

        def send():
            with contextlib.suppress(httpx.TransportError):  # its worker has been killed
                headers = {"Cookie": f"session={session * 32}"}
                self.events.put(httpx.post(f"{self.url}/cart", headers=headers, timeout=TIMEOUT).status_code)

        self.pool.submit(send)
        return self.events.get(timeout=TIMEOUT)

    def check_flood(self):
        self.assertEqual([self.post(session) for session in "ababab"], ["waits", "waits", 200, 200, 200, 200])
        self.assertEqual(httpx.get(f"{self.url}/pid", timeout=TIMEOUT).status_code, 200)

    def check_waiters_finish(self):
        self.free.set()
        self.assertEqual([self.events.get(timeout=TIMEOUT) for _ in range(2)], [200, 200])
        self.assertEqual(self.post("a"), "waits")

    @unittest.skipUnless(sys.platform == "linux", "processes share their places only on Linux")
    def test_two_of_four_processes_wait(self):
        self.start("--workers=4")
        self.await_workers(4)
        self.check_flood()
        self.check_waiters_finish()

    @unittest.skipUnless(sys.platform == "linux", "processes share their places only on Linux")
    def test_killed_workers_free_their_places(self):
        self.start("--workers=4")
        self.await_workers(4)
        self.check_flood()
        for pid in Path(f"/proc/{self.server.pid}/task/{self.server.pid}/children").read_text().split():
            os.kill(int(pid), signal.SIGKILL)
        self.await_workers(4)
        self.check_flood()

    def test_two_of_four_threads_wait(self):
        self.start("--threads=4")
        self.await_workers(1)
        self.check_flood()
        self.check_waiters_finish()

    def test_threads_are_found_in_the_configuration_file(self):
        self.start(setting="threads = 4  # for each worker")
        self.await_workers(1)
        self.check_flood()


class PlacesTests(unittest.TestCase):
    def count_places(self, environ):
        with contextlib.ExitStack() as stack:
            return sum(stack.enter_context(place_to_wait(environ)) for _ in range(50))

    def test_unknown_server_lets_a_double_click_wait(self):
        for environ in ({}, {"wsgi.multithread": True}):
            self.assertEqual([self.count_places(environ), self.count_places(environ)], [1, 1])

    def test_servers_without_a_pool_have_no_limit(self):
        servers = ("Werkzeug/3.1", wsgiref.simple_server.software_version)
        for environ in (None, *({"wsgi.multithread": True, "SERVER_SOFTWARE": server} for server in servers)):
            self.assertEqual(self.count_places(environ), 50)

    def test_uwsgi_counts_processes_and_threads(self):
        with mock.patch.dict(sys.modules, uwsgi=mock.Mock(numproc=3, cores=2, masterpid=os.getpid)):
            self.assertEqual(self.count_places({"uwsgi.version": b"2", "wsgi.multithread": True}), 3)

    def test_started_threads_of_a_pool_are_counted(self):
        def count():
            started.wait(TIMEOUT)
            return self.count_places({"wsgi.multithread": True})

        started = threading.Barrier(6)
        with ThreadPoolExecutor(6) as pool:
            for _ in range(5):
                pool.submit(started.wait, TIMEOUT)
            self.assertEqual(pool.submit(count).result(), 3)
