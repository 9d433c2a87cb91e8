"""LOCK_PATHS on sites with their own session middleware, translated URLs or streams."""

import subprocess
import sys

from django.contrib.sessions import middleware
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.http import StreamingHttpResponse
from django.test import RequestFactory, SimpleTestCase

from klatch.django import SessionMiddleware

from . import NODE
from .browser import Browser, put, recorded_calls

# A site as a production server runs it: without system checks.
UNCHECKED_SITE = """
import django, django.conf, django.test
urlpatterns = []
django.conf.settings.configure(
    SECRET_KEY="only for tests", ROOT_URLCONF="__main__", SESSION_ENGINE="klatch.django",
    KLATCH={"APPLICATION": "test", "LOCK_PATHS": ["/"]},
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
)
django.setup()
for _ in range(2):
    django.test.Client().get("/")
"""


class FromDjango(middleware.SessionMiddleware):
    pass


class FromKlatch(SessionMiddleware):
    pass


class WithoutSuper(SessionMiddleware):
    def process_request(self, request):
        request.session = self.SessionStore(request.COOKIES.get("sessionid"))


def function(get_response):
    return get_response


def locks(path, method="GET"):
    browser = Browser(a=1)
    with recorded_calls() as calls:
        browser.visit(path=path, method=method)
    return any(route.startswith("POST /v1/session/lock") for route, _, _ in calls)


class LockPathsTests(SimpleTestCase):
    def test_system_check_finds_middleware_that_takes_no_locks(self):
        for names, options, want in (
            (["function", "FromDjango"], {}, ["klatch.E001"]),
            (["function", "FromKlatch"], {}, []),
            (["FromDjango"], {"KLATCH": {"APPLICATION": "test"}}, ["klatch.W001"]),
            (["function"], {"KLATCH": {"APPLICATION": "test"}}, []),
            (["FromDjango"], {"SESSION_ENGINE": "django.contrib.sessions.backends.db"}, []),
        ):
            with self.subTest(names), self.settings(MIDDLEWARE=[f"{__name__}.{name}" for name in names], **options):
                self.assertEqual([error.id for error in checks.run_checks() if "klatch" in error.id], want)

    def test_server_without_system_checks_logs_the_error_once(self):
        log = subprocess.check_output([sys.executable, "-c", UNCHECKED_SITE], stderr=subprocess.STDOUT, text=True)
        self.assertEqual(log.count("KLATCH['LOCK_PATHS'] has no effect"), 1, log)

    def test_subclass_locks_or_is_reported_once(self):
        with self.settings(MIDDLEWARE=[f"{__name__}.FromKlatch"]):
            self.assertTrue(locks("/locked"))
        with self.settings(MIDDLEWARE=[f"{__name__}.WithoutSuper"]), self.assertLogs("klatch", "WARNING") as logs:
            self.assertEqual([locks("/locked"), locks("/locked")], [False, False])
        self.assertEqual(str(logs.output).count("WithoutSuper.process_request"), 1)

    def test_paths_match_below_a_language(self):
        locked = ["/locked", "/de/locked", "/pt-br/locked/1", "/pt-BR/locked/", "/en-us/locked"]
        others = ["/", "/de", "/de/lockedout", "/shop/locked", "/de/de/locked"]
        self.assertEqual([path for path in locked + others if locks(path)], locked)

    def test_methods_and_exempt_paths(self):
        paths = {"LOCK_PATHS": ["POST /", "GET /pay", "/cart"], "NO_LOCK_PATHS": ["/upload", "GET /cart/poll"]}
        locked = ["POST /", "POST /uploads", "GET /pay", "HEAD /pay/1", "PUT /cart", "POST /cart/poll"]
        others = ["GET /", "PUT /pay", "POST /upload/1", "POST /de/upload", "HEAD /cart/poll"]
        with self.settings(KLATCH={"APPLICATION": "test", "NODES": [NODE], **paths}):
            self.assertEqual([line for line in locked + others if locks(*reversed(line.split()))], locked)

    def test_malformed_entry_fails_the_start(self):
        for name in ("LOCK_PATHS", "NO_LOCK_PATHS"):
            for value in ("/cart", ["cart"], ["post /"], ["POST"], ["POST  /"], ["GET,POST /"], ["/a/*"], [None]):
                with self.subTest(value), self.settings(KLATCH={name: value}):
                    self.assertRaisesMessage(ImproperlyConfigured, f"['{name}']", SessionMiddleware, function)

    def test_stream_saves_and_releases_the_lock_before_its_body(self):
        browser = Browser(a=1)

        def body():
            browser.visit(put(c=3), path="/locked")
            yield "done"

        def view(request):
            request.session["b"] = 2
            return StreamingHttpResponse(body())

        request = RequestFactory().get("/locked", headers={"Cookie": f"sessionid={browser.key}"})
        self.assertEqual(SessionMiddleware(view)(request).getvalue(), b"done")
        self.assertEqual(browser.read(), {"a": 1, "b": 2, "c": 3})
