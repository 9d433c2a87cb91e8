"""Code that uses Django's session table beside klatch's engine."""

import sys
from types import ModuleType
from unittest import mock

from django.contrib.sessions.backends import db
from django.contrib.sessions.models import Session
from django.core import checks
from django.test import TestCase

from klatch.django import table

DATABASE_ENGINE = "django.contrib.sessions.backends.db"


class TableTests(TestCase):
    def test_check_names_the_module_and_the_cure(self) -> None:
        for imported in (db.SessionStore, Session):
            library = ModuleType("tokens.views")
            library.imported = imported
            with mock.patch.dict(sys.modules, {library.__name__: library}):
                [warning] = checks.run_checks()
                self.assertEqual((warning.id, warning.msg.split()[0]), ("klatch.W002", "tokens.views"))
                self.assertIn("SESSION_ENGINE", warning.hint)
                with self.settings(SESSION_ENGINE=DATABASE_ENGINE):
                    self.assertEqual(checks.run_checks(), [])

    def test_save_is_logged_with_its_caller(self) -> None:
        table.report_saves()
        table._warn_of_save.cache_clear()
        with self.settings(SESSION_ENGINE=DATABASE_ENGINE), self.assertNoLogs("klatch"):
            db.SessionStore().create()
        with self.assertLogs("klatch") as logs:
            db.SessionStore().create()
            db.SessionStore().create()
        [record] = logs.records
        self.assertIn("SESSION_ENGINE", record.getMessage())
        self.assertIn(__file__, record.stack_info)
