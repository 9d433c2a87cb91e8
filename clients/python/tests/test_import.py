"""The import from the database and cache engines."""

import contextlib
import io
import re
import secrets
import subprocess
import tempfile
from datetime import timedelta
from decimal import Decimal
from pathlib import Path
from unittest import mock

from django.contrib import auth
from django.contrib.auth.models import User
from django.contrib.sessions.backends import cache, db
from django.core.management import CommandError, call_command
from django.http import HttpRequest
from django.test import TestCase
from django.utils import timezone

from klatch.django import SessionStore, import_sessions, logout_everywhere

from . import SEQUENCES
from .test_outages import outage


def store_in_database(**data):
    return store_in(db, **data)


def store_in(engine, **data):
    session = engine.SessionStore()
    session.update(data)
    session.save()
    return session.session_key


def request_with(session):
    request = HttpRequest()
    request.session = session
    return request


class ImportTests(TestCase):
    def test_users_stay_logged_in_and_can_be_revoked(self):
        keys = {}
        for user in User.objects.bulk_create(User(pk=pk, username=str(pk)) for pk in range(1000, 1000 + SEQUENCES)):
            session = db.SessionStore()
            auth.login(request_with(session), user)
            session.save()
            keys[user] = session.session_key
        output = io.StringIO()
        call_command("klatch_import_sessions", stdout=output)
        self.assertIn(f"Imported {SEQUENCES} sessions", output.getvalue())
        for user, key in keys.items():
            self.assertEqual(auth.get_user(request_with(SessionStore(key))), user)
            logout_everywhere(user)
            self.assertEqual(SessionStore(key).load(), {})

    def test_remaining_lifetime_is_kept_until_the_next_save(self):
        store_in_database(_session_expiry=-1)
        with self.settings(SESSION_COOKIE_AGE=5400):
            session = SessionStore(store_in_database())
        self.assertEqual(import_sessions(), (1, 0, 0))
        session["a"] = 1
        self.assertRegex(session.remote.state["idle"], "^1h")
        session.save()
        self.assertEqual(session.remote.state["idleSeconds"], 1209600)

    def test_repetition_overwrites_nothing(self):
        session = SessionStore(store_in_database(a=1))
        import_sessions()
        session["a"] = 2
        session.save()
        self.assertEqual((import_sessions(), session.load()), ((0, 1, 0), {"a": 2}))

    def test_failures_are_reported(self):
        key = store_in_database(a=1)
        store_in_database(a=secrets.token_urlsafe(1_100_000))
        with self.settings(SECRET_KEY="another"):
            store_in_database(a=1)
        with outage(), self.assertRaisesMessage(CommandError, "unavailable"):
            call_command("klatch_import_sessions", stdout=io.StringIO())
        with self.assertRaisesMessage(CommandError, "no table"):
            call_command("klatch_import_sessions", engine="django.contrib.sessions.backends.cache")
        with self.assertRaisesMessage(CommandError, "2 sessions could not be imported"):
            call_command("klatch_import_sessions", stdout=io.StringIO())
        self.assertEqual(SessionStore(key).load(), {"a": 1})

    def test_import_without_any_user_warns(self):
        store_in_database(member="ann")
        with self.assertLogs("klatch", "WARNING") as logs:
            import_sessions()
        self.assertIn("No imported session has a user", "".join(logs.output))
        store_in_database(_auth_user_id="found")
        with self.assertNoLogs("klatch", "WARNING"):
            import_sessions()

    def test_progress_is_reported_with_an_estimate(self):
        for _ in range(5):
            store_in_database(a=1)
        output = io.StringIO()
        with (
            mock.patch("klatch.session.importing._BATCH_SIZE", 2),
            mock.patch("klatch.session.importing.time") as clock,
        ):
            clock.monotonic.side_effect = [0, 20, 40]
            call_command("klatch_import_sessions", stdout=output)
        want = ["Importing 5 sessions.", "2 of 5 sessions, about 30 s left.", "4 of 5 sessions, about 10 s left."]
        self.assertEqual(output.getvalue().splitlines()[:-1], want)


class CacheImportTests(TestCase):
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        command = ["redis-server", "--port", "0", "--unixsocket", f"{directory}/socket", "--save", ""]
        server = self.enterContext(subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True))
        self.addCleanup(server.kill)
        self.assertTrue(any("ready to accept" in line.lower() for line in server.stdout))
        self.url = f"unix://{directory}/socket"
        backend = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": self.url, "KEY_PREFIX": "shop"}
        self.enterContext(self.settings(CACHES={"default": backend}))

    def test_script_in_the_guide_keeps_users_and_lifetimes(self):
        with self.settings(SESSION_COOKIE_AGE=5400):
            key = store_in(cache, _auth_user_id="cached", cart=["tea"])
        guide = (Path(__file__).parents[3] / "docs/frameworks/django.md").read_text("utf-8")
        script = re.search(r"### From the cache engine.+?```python\n(.+?)```", guide, re.DOTALL)[1]
        with contextlib.redirect_stdout(io.StringIO()) as output:
            call_command("shell", command=script.replace("redis://127.0.0.1:6379/0", self.url), verbosity=0)
        self.assertIn("imported=1, existing=0, failed=0", output.getvalue())
        session = SessionStore(key)
        self.assertEqual(session["cart"], ["tea"])
        self.assertRegex(session.remote.state["idle"], "^1h")
        logout_everywhere("cached")
        self.assertEqual(SessionStore(key).load(), {})

    def test_expired_sessions_are_left_out_and_failures_are_counted(self):
        keys = [store_in(cache), store_in(cache, price=Decimal(1)), "not-in-the-cache"]
        expiries = dict.fromkeys(keys, timezone.now() + timedelta(days=1))
        expiries[store_in(cache, a=1)] = timezone.now()
        self.assertEqual(import_sessions(cache.__name__, expiries), (1, 0, 2))
