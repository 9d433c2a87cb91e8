"""The client under gevent, in a process of its own, because gevent's patches cannot be undone."""

import subprocess
import sys
from unittest import TestCase

from . import NODE

# Kills requests after each number of switches, as gevent.Timeout might, and prints how many connections are lost.
INTERRUPT = """
from unittest import mock
import gevent.monkey
from django.conf import settings

settings.configure()
from klatch.client.pool import Kind, Pool, Request

gevent.monkey.patch_all()  # after the import, as with gunicorn --preload

def is_healthy(response):
    gevent.sleep(0)
    return False  # so that the next request dials

pool = Pool(mock.Mock(dial=lambda timeout: mock.Mock(used=False)))
request = Request("GET", "/", {})
for switches in range(30):
    greenlets = [gevent.spawn(pool.send, request, Kind.ORDINARY, 3, 3, is_healthy) for _ in range(10)]
    for _ in range(switches):
        gevent.sleep(0)
    gevent.killall(greenlets)
print(len(pool._busy[Kind.ORDINARY]))
"""

SITE = """
import gevent.monkey
gevent.monkey.patch_all()
import sys, django.conf, django.http, django.test
from klatch.django import SessionMiddleware, SessionStore

django.conf.settings.configure(
    SECRET_KEY="only for tests",
    SESSION_ENGINE="klatch.django",
    KLATCH={"APPLICATION": "test", "NODES": [sys.argv[1]], "LOCK_PATHS": ["/locked"]},
)

def create(**data):
    session = SessionStore()
    session.update(data)
    session.save()
    return session.session_key
"""

# Raises gevent.Timeout at each point at which a request waits, and prints how many locks are still being renewed.
TIMEOUTS = """
import greenlet, itertools
from klatch.django.conf import get_client

def view(request):
    with request.session.lock():
        request.session["n"] += 1
        gevent.sleep(0.001)
    return django.http.HttpResponse()

def interrupt(event, args):
    if args[0] is handler and next(waits) == point:
        handler.kill(gevent.Timeout(), block=False)

handler = None
gevent.get_hub().NOT_ERROR += (gevent.Timeout,)
greenlet.settrace(interrupt)
for path, point in itertools.product(("/", "/locked"), range(10)):
    request = django.test.RequestFactory().get(path, headers={"Cookie": f"sessionid={create(n=0)}"})
    waits = itertools.count()
    handler = gevent.spawn(SessionMiddleware(view), request)
    handler.join()
    assert isinstance(handler.exception, gevent.Timeout) or (point > 0 and handler.successful())
print(len(get_client().renewals._due))
"""

# Twenty greenlets read their sessions while the process forks. Each process prints what goes wrong in it.
FORKS = """
import multiprocessing, os, random, socket
from klatch.django import KlatchError, health

# The pauses widen the race: a child sends an inherited call late, and the parent's next call finds that response.
def send_slowly(sock, data, send=socket.socket.send):
    gevent.sleep(random.uniform(0, 0.02))
    sent = send(sock, data)
    if os.getpid() != parent:
        gevent.sleep(0.05)
    return sent

def read(user, key):
    while reading:
        try:
            if SessionStore(key).get("user") != user:
                print("another user's session", flush=True)
        except Exception as error:
            if os.getpid() != parent and isinstance(error, KlatchError) and error.code == "forked":
                return
            print(error, flush=True)

def work():
    assert SessionStore(keys[0])["user"] == 0
    gevent.sleep(0.1)

parent = os.getpid()
reading = True
keys = [create(user=user) for user in range(20)]
socket.socket.send = send_slowly
readers = [gevent.spawn(read, user, key) for user, key in enumerate(keys)]
for _ in range(5):
    gevent.sleep(0.05)
    child = multiprocessing.get_context("fork").Process(target=work)
    child.start()
    child.join()
    assert child.exitcode == 0
reading = False
gevent.joinall(readers, raise_error=True)
print(health()["retries"], "retries")
"""

# A child leaves the block in which it was forked.
FORK_IN_BLOCK = """
import os

session = SessionStore(create(n=0))
reader, writer = os.pipe()
with session.lock():
    if child := os.fork():
        os.read(reader, 1)  # gevent's waitpid hangs if the child has exited before the parent's fork returns
        session["n"] += 1
if not child:
    os.write(writer, b".")
    os._exit(0)
print(session.load())
"""

# A child tries to use the lock of the request in which it was forked, and then opens the session for itself.
FORK_ON_LOCKED_PATH = """
import multiprocessing
from klatch.django import KlatchError

def work(session):
    session["by"] = "child"
    for use in (session.save, session.lock().__enter__, session.cycle_key):
        try:
            use()
        except KlatchError as error:
            print(error.code)
    print(SessionStore(key).load())

def view(request):
    request.session["n"] += 1
    child = multiprocessing.get_context("fork").Process(target=work, args=[request.session])
    child.start()
    child.join()
    return django.http.HttpResponse()

key = create(n=0)
SessionMiddleware(view)(django.test.RequestFactory().post("/locked", headers={"Cookie": f"sessionid={key}"}))
print(SessionStore(key).load())
"""


def run(script):
    return subprocess.check_output([sys.executable, "-W", "ignore", "-c", script, NODE], text=True, timeout=120)


class GeventTests(TestCase):
    def test_interrupted_requests_leak_no_connections(self):
        self.assertEqual(run(INTERRUPT), "0\n")

    def test_timeout_leaves_no_lock_behind(self):
        self.assertEqual(run(SITE + TIMEOUTS), "0\n")

    def test_child_uses_no_connection_of_its_parent(self):
        self.assertEqual(run(SITE + FORKS), "0 retries\n")

    def test_child_uses_no_lock_of_its_parent(self):
        self.assertEqual(run(SITE + FORK_ON_LOCKED_PATH).splitlines(), ["forked"] * 3 + ["{'n': 0}", "{'n': 1}"])

    def test_child_releases_no_lock_of_its_parent(self):
        self.assertEqual(run(SITE + FORK_IN_BLOCK), "{'n': 1}\n")
