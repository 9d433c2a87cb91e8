"""Tests against a real node. KLATCH_BINARY is its path, by default bin/klatch in the repository."""

import atexit
import logging
import os
import re
import subprocess
import tempfile
import threading
from pathlib import Path

import django
from django.conf import settings
from django.core.management import call_command

BINARY = Path(os.environ.get("KLATCH_BINARY") or Path(__file__).parents[3] / "bin" / "klatch").resolve()
ADMIN_ADDRESSES = {}  # by the URL of their node


def start_node(*flags, store="memory:"):
    """Start a node that runs until the tests end, and return its URL."""
    directory = tempfile.TemporaryDirectory()
    listeners = [f"--{name}=127.0.0.1:0" for name in ("http", "admin", "gossip")]
    command = [BINARY, "serve", f"--store={store}", *listeners, *flags]
    process = subprocess.Popen(command, cwd=directory.name, env={}, stderr=subprocess.PIPE, text=True)
    for step in (directory.cleanup, process.wait, process.kill):  # they run in reverse
        atexit.register(step)
    log = ""
    for line in process.stderr:
        log += line
        if re.search(r"\bready\b", log) and (address := re.search(r'"http": ?"(.+?)"', log)):
            threading.Thread(target=process.communicate, daemon=True).start()
            url = f"http://{address[1]}"
            ADMIN_ADDRESSES[url] = re.search(r'"admin": ?"(.+?)"', log)[1]
            return url
    raise RuntimeError(f"the node has exited: {log}")


SEQUENCES = int(os.environ.get("SEQUENCES") or 30)  # the size of the generated tests
# Most tests overlap two requests by sending one from the other's view, where it would wait for its turn in vain.
NODE = start_node("--session.turns=off")

settings.configure(
    SECRET_KEY="only for tests",
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF="tests.browser",
    INSTALLED_APPS=[
        "django.contrib.auth",
        "django.contrib.contenttypes",
        "django.contrib.sessions",
        "klatch.django",
        "sessions_tests",
    ],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    MIDDLEWARE=["klatch.django.SessionMiddleware"],
    SESSION_ENGINE="klatch.django",
    KLATCH={"APPLICATION": "test", "NODES": [NODE], "LOCK_PATHS": ["/locked"]},
)
django.setup()
call_command("migrate", verbosity=0)
logging.getLogger("klatch").addHandler(logging.NullHandler())
