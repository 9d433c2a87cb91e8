"""The import from the database engine."""

import io
import secrets

from django.contrib import auth
from django.contrib.auth.models import User
from django.contrib.sessions.backends import db
from django.core.management import CommandError, call_command
from django.http import HttpRequest
from django.test import TestCase

from klatch_django import SessionStore, import_sessions, logout_everywhere

from . import SEQUENCES
from .test_outages import outage


def store_in_database(**data):
    session = db.SessionStore()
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
            call_command("klatch_import_sessions")
        with self.assertRaisesMessage(CommandError, "no table"):
            call_command("klatch_import_sessions", engine="django.contrib.sessions.backends.cache")
        with self.assertRaisesMessage(CommandError, "2 sessions could not be imported"):
            call_command("klatch_import_sessions", stdout=io.StringIO())
        self.assertEqual(SessionStore(key).load(), {"a": 1})
