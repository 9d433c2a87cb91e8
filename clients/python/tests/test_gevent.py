"""The pool under gevent, in a process of its own, because gevent's patches cannot be undone."""

import subprocess
import sys
from unittest import TestCase

# Kills requests after each number of switches, as gevent.Timeout might, and prints how many connections are lost.
INTERRUPT = """
from unittest import mock
import gevent.monkey
from django.conf import settings

settings.configure()
from klatch_django.pool import Kind, Pool, Request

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


class GeventTests(TestCase):
    def test_interrupted_requests_leak_no_connections(self):
        self.assertEqual(subprocess.check_output([sys.executable, "-W", "ignore", "-c", INTERRUPT], text=True), "0\n")
