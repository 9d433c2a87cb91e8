"""The check of Django's private members."""

from unittest import TestCase, mock

from django.contrib.sessions.backends.base import SessionBase
from django.core.exceptions import ImproperlyConfigured

from klatch_django import SessionMiddleware


class StartupTests(TestCase):
    def test_missing_member_of_django_is_named(self):
        def clear(session):
            session._renamed_cache = {}

        with (
            mock.patch.object(SessionBase, "clear", clear),
            self.assertRaisesRegex(ImproperlyConfigured, "has no SessionBase._session_cache"),
        ):
            SessionMiddleware(lambda request: None)
