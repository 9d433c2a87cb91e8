"""Stand-ins for an application's processes, which all use one real node."""

import threading
import time
from collections import Counter
from concurrent.futures import Future
from unittest import mock

from klatch.cache import Caches, KlatchError, checks
from klatch.client import Client
from klatch.client.cluster import Settings
from klatch.client.process import clients_for

from .. import NODE


class Tap(Client):
    """Counts its calls by operation. before(operation) and after(operation) may raise an error, or wait."""

    def __init__(self, url=NODE, client=None):
        self.url = url
        self.client = client
        self.calls = Counter()
        self.before = self.after = lambda operation: None

    def call(self, route, *args, **options):
        operation = route.rpartition("/")[2]
        self.calls[operation] += 1
        self.before(operation)
        client = self.client or clients_for(Settings((self.url,), "", None, 10, False)).get()
        response = client.call(route, *args, **options)
        self.after(operation)
        return response

    def fail(self, *operations):
        def before(operation):
            if operation in operations:
                raise KlatchError("store-unavailable", "down", 503)

        self.before = before


class Process(Tap):
    def __init__(self, application, secret="secret", url=NODE, **options):
        super().__init__(url)
        self.caches = Caches(application, secret)
        self.caches._get_client = lambda: self
        self.cache = self.caches.create("test", **options)


class SlowLoad:
    """A load function that returns its value, or raises it, when the test sets finish."""

    def __init__(self, value):
        self.value = value
        self.begun = threading.Event()
        self.finish = threading.Event()

    def __call__(self, *_):
        self.begun.set()
        self.finish.wait(30)
        if isinstance(self.value, Exception):
            raise self.value
        return self.value


def spawn(function, *args):
    """Call a function in a new thread, and return its future."""
    future = Future()

    def call():
        try:
            future.set_result(function(*args))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=call, daemon=True).start()
    return future


def lasting_checks():
    """Return a patch with which a check covers its whole request, however slow the machine is."""
    return mock.patch.object(checks, "MIN_COVER_TIME", 600)


def never(*_):
    raise AssertionError("the value should have been cached")


def give(value):
    return lambda *_: value


def until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, "the condition is still false"
        time.sleep(0.005)
