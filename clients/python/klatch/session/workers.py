"""Keeps half of a synchronous server's workers free of waits for turns.

Suppose that a visitor sends ten slow POSTs to a server with four workers. One runs, and if the other three workers
waited for their turns, nobody else would be served.
"""

import asyncio
import contextlib
import functools
import os
import re
import socket
import string
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from wsgiref.types import WSGIEnvironment

from ..client.waiting import current_waiter

# The development servers of Flask and Django, which start a thread for each request.
_UNLIMITED_SERVERS = ("Werkzeug/", "WSGIServer")
_THREADS_OPTION = re.compile(r"--threads[= ]+(\d+)")
_CONFIG_OPTION = re.compile(r"(?:^| )(?:-c|--config)[= ]+(\S+)")
_THREADS_SETTING = re.compile(rb"^threads *= *(\d+)\s*(?:#|$)", re.MULTILINE)

_places: dict[tuple[int, int], object] = {}  # the places that this process's threads have taken, by its ID and a number


def place_to_wait(environ: WSGIEnvironment | None) -> contextlib.AbstractContextManager[bool]:
    """Return a context manager that says whether the caller may wait inside it. environ is None under ASGI."""
    if _would_block_event_loop():
        return contextlib.nullcontext(False)
    if environ is None or _has_unlimited_workers(environ):
        return contextlib.nullcontext(True)
    master, workers = _pool_of(environ)
    places = max(1, workers // 2)  # even a single worker may wait, because a double click can reach two servers
    if master and sys.platform == "linux":
        return _place_in_server(master, places)
    return _place_in_process(places)


def _would_block_event_loop() -> bool:
    """Report whether an async view is using its session without await. The turn's holder may need the same loop."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return current_waiter() is None


def _has_unlimited_workers(environ: WSGIEnvironment) -> bool:
    monkey = sys.modules.get("gevent.monkey")
    if monkey and monkey.is_module_patched("socket"):
        return True
    return bool(environ.get("wsgi.multithread")) and environ.get("SERVER_SOFTWARE", "").startswith(_UNLIMITED_SERVERS)


def _pool_of(environ: WSGIEnvironment) -> tuple[int, int]:
    """Describe the workers that could serve this request: an ID that their processes share, and their number.

    The ID is 0 if they are threads of this process. The number is a lower bound if the server does not reveal it.
    """
    if "uwsgi.version" in environ and (uwsgi := sys.modules.get("uwsgi")):
        return uwsgi.masterpid() or os.getpgrp(), uwsgi.numproc * uwsgi.cores
    if environ.get("wsgi.multithread"):
        return 0, _count_threads(environ)
    if environ.get("wsgi.multiprocess"):
        return os.getppid(), _count_children(os.getppid())
    return 0, 1


def _count_threads(environ: WSGIEnvironment) -> int:
    if environ.get("SERVER_SOFTWARE", "").startswith("gunicorn/") and (count := _gunicorn_threads()):
        return count
    # A pool numbers its threads, as in waitress-3. It may not have started them all yet.
    pool = threading.current_thread().name.rstrip(string.digits)
    return sum(thread.name.rstrip(string.digits) == pool for thread in threading.enumerate())


@functools.cache
def _gunicorn_threads() -> int:
    """Return Gunicorn's setting `threads`, which it does not pass to applications, or 0 if that is no plain number."""
    options = " ".join([os.environ.get("GUNICORN_CMD_ARGS", ""), *sys.argv])
    if counts := _THREADS_OPTION.findall(options):
        return int(counts[-1])
    files = _CONFIG_OPTION.findall(options) or ["gunicorn.conf.py"]
    try:
        counts = _THREADS_SETTING.findall(Path(files[-1]).read_bytes())
    except OSError:
        return 0
    return int(counts[-1]) if counts else 0


def _count_children(pid: int) -> int:
    try:
        return len(Path(f"/proc/{pid}/task/{pid}/children").read_bytes().split())
    except OSError:
        return 1


@contextlib.contextmanager
def _place_in_server(master: int, places: int) -> Iterator[bool]:
    """Take a place by binding an abstract socket, which needs no file, and which Linux frees if the worker dies."""
    with contextlib.ExitStack() as stack:
        for number in range(places):
            try:
                place = stack.enter_context(socket.socket(socket.AF_UNIX))
                place.bind(f"\0klatch-turn-{master}-{number}")
            except OSError:
                stack.close()
            else:
                yield True
                return
    yield False


@contextlib.contextmanager
def _place_in_process(places: int) -> Iterator[bool]:
    """Take a place with setdefault, which is atomic. A mutex could be held during a fork, and stay so in the child."""
    owner = object()
    for number in range(places):
        place = (os.getpid(), number)
        if _places.setdefault(place, owner) is owner:
            try:
                yield True
            finally:
                del _places[place]
            return
    yield False
