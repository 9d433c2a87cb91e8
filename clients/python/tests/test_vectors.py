"""The test vectors that all clients share."""

import json
import unittest
from pathlib import Path
from urllib.parse import unquote, urlsplit

from django.test import override_settings

from klatch.django.conf import user_of
from klatch.web.config import Config


def read_vectors(name):
    return json.loads((Path(__file__).parents[2] / "testdata" / name).read_text(encoding="utf-8"))


def new_config(**options):
    return Config({"IN_MEMORY": True, **options}, str)


class LockPathTests(unittest.TestCase):
    vectors = read_vectors("lock-paths.json")

    def test_entry_that_matches_nothing_is_refused(self):
        for entry in self.vectors["refused"]:
            for setting in ("LOCK_PATHS", "NO_LOCK_PATHS"):
                with self.subTest(entry), self.assertRaisesRegex(ValueError, setting):
                    new_config(**{setting: [entry]})

    def test_entry_selects_its_requests(self):
        for case in self.vectors["accepted"]:
            config = new_config(LOCK_PATHS=[case["entry"]], NO_LOCK_PATHS=[case["exempt"]] if "exempt" in case else [])
            for request in case["locks"] + case["skips"]:
                method, target = request.split()
                with self.subTest(entry=case["entry"], request=request):
                    self.assertEqual(config.is_locked(method, unquote(urlsplit(target).path)), request in case["locks"])


class UserTests(unittest.TestCase):
    vectors = read_vectors("users.json")

    def setUp(self):
        self.config = new_config(USER="id")

    def names_for(self, value):
        """Return the names that Django and the other frameworks find."""
        with override_settings(KLATCH={}):
            return [user_of({"_auth_user_id": value}, ""), self.config.user_of({"id": value})]

    def test_value_names_its_user(self):
        for case in self.vectors["named"]:
            self.assertEqual(self.names_for(case["value"]), [case["name"]] * 2)

    def test_guest_has_no_name(self):
        for value in self.vectors["guests"]:
            with self.subTest(value), self.assertNoLogs("klatch"):
                self.assertEqual(self.names_for(value), ["", ""])

    def test_other_value_is_reported(self):
        for value in self.vectors["unnamed"]:
            with self.subTest(value):
                self.assertRaisesRegex(TypeError, "USER", user_of, {"_auth_user_id": value}, "")
                self.assertRaisesRegex(TypeError, "USER", self.config.user_of, {"id": value})
