"""Stand-ins for an application's processes, which all use one real node."""

import contextlib
import threading
import time
from collections import Counter
from concurrent.futures import Future
from unittest import mock

from klatch.cache import Caches, KlatchError, checks, owners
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
        self.sent = []  # the operation and the body of each call
        self.before = self.after = lambda operation: None

    def call(self, route, key, headers, body=None, **options):
        operation = route.rpartition("/")[2]
        self.calls[operation] += 1
        self.sent.append((operation, body))
        self.before(operation)
        client = self.client or clients_for(Settings((self.url,), "", None, 10, False)).get()
        response = client.call(route, key, headers, body, **options)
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
    """Return a patch with which a check covers its whole request, and no read gives up, however slow the machine is."""
    return mock.patch.multiple(checks, MIN_COVER_TIME=600, READ_TIMEOUT=30, REPORT_DELAY=600)


def awaited_fills():
    """Return a patch with which a load waits for its fill, so that a test can expect the value in another process."""
    return mock.patch.object(owners, "MAX_BACKLOG", 0)


@contextlib.contextmanager
def holding(tap, operation, when="before"):
    """Hold up a process's next call of an operation, before or after the node has served it, until the block ends."""
    held = SlowLoad(None)
    first = iter([held])
    setattr(tap, when, lambda called: called == operation and next(first, give(None))())
    try:
        yield held
    finally:
        held.finish.set()


def private_misses(tap):
    """Return a patch with which the owners cannot tell a process whether a key has a value."""
    call = tap.call

    def rewrite(*args, **options):
        response = call(*args, **options)
        return response._replace(body=response.body.replace(b'"status":"load"', b'"status":"load","private":true'))

    return mock.patch.object(tap, "call", rewrite)


def never(*_):
    raise AssertionError("the value should have been cached")


def give(value):
    return lambda *_: value


def until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, "the condition is still false"
        time.sleep(0.005)
