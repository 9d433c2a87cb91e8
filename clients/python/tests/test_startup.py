"""Importing the package, and the check of Django's private members."""

import subprocess
import sys
from unittest import TestCase, mock

from django.contrib.sessions.backends.base import SessionBase
from django.core.exceptions import ImproperlyConfigured

from klatch.django import SessionMiddleware

from . import NODE

# It prints what the import has replaced in any module or class that was loaded before, or changed in the process.
IMPORT = """
import http.client, logging, os, random, signal, socket, ssl, sys, threading, warnings
import django.contrib.auth, django.contrib.sessions.backends.db, django.contrib.sessions.middleware

def state():
    return (
        list(warnings.filters), list(logging.root.handlers), logging.root.level, dict(os.environ), list(sys.meta_path),
        random.getstate(), socket.getdefaulttimeout(), threading.enumerate(),
        [signal.getsignal(number) for number in signal.valid_signals()],
    )

owners = list(sys.modules.values())
owners += [value for module in owners for value in vars(module).values() if issubclass(type(value), type)]
members = [(owner, name, value) for owner in owners for name, value in vars(owner).items() if callable(value)]
before = state()
import klatch.django
print([(owner, name) for owner, name, value in members if vars(owner).get(name) is not value])
print([new for old, new in zip(before, state()) if old != new])
"""


class StartupTests(TestCase):
    def test_import_changes_nothing_global(self):
        self.assertEqual(subprocess.check_output([sys.executable, "-c", IMPORT], text=True), "[]\n[]\n")

    def test_missing_member_of_django_is_named(self):
        def clear(session):
            session._renamed_cache = {}

        with (
            mock.patch.object(SessionBase, "clear", clear),
            self.assertRaisesRegex(ImproperlyConfigured, "has no SessionBase._session_cache"),
        ):
            SessionMiddleware(lambda request: None)

    def test_synchronous_cache_needs_no_dependency_of_the_extra_asgi(self):
        code = (
            "import sys; sys.modules.update(greenlet=None, anyio=None, starlette=None);"
            "import klatch.cache, klatch.django, klatch.flask;"
            f"cache = klatch.cache.Caches('startup', 'secret', nodes=[{NODE!r}]).create('test');"
            "cache.invalidate(7); print(cache.get(7, str))"
        )
        self.assertEqual(subprocess.check_output([sys.executable, "-c", code], text=True), "7\n")

    def test_each_adapter_imports_only_its_framework(self):
        for adapter, framework in {"django": "django", "flask": "flask", "asgi": "starlette"}.items():
            code = f"import sys, klatch.{adapter}; print(*sys.modules.keys() & {{'django', 'flask', 'starlette'}})"
            self.assertEqual(subprocess.check_output([sys.executable, "-c", code], text=True).strip(), framework)
