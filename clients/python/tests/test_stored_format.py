"""A session as release 0.1.0 stores it. Later releases share sessions with it, so these constants must never change."""

import math

from django.test import SimpleTestCase, override_settings

from klatch.django.conf import get_client

from . import NODE
from .browser import Browser

VALUES = {"text": "é", "cart": {"tea": [1, 2.5, None]}, "$own": 1, "limit": math.inf, "mimic": {"$signed": "x"}}
ATTRIBUTES = {
    "$signature": "e30:e667KdvjAqF3W_GW8oSnA4MoCaK5cT1lfachZX2mC8g",
    "text": "é",
    "cart": {"tea": [1, 2.5, None]},
    "$9fe823dfe2749507b1d431385fb5734e053fda770cb2929de762d662c3bbb69d": {
        "$signed": "eyIkb3duIjoxfQ:q4_BM3v8EIUfqN-p1frc92U0unOf8hdAQBu21K59gs8"
    },
    "limit": {"$signed": "eyJsaW1pdCI6SW5maW5pdHl9:DxZ6alm1cJIEeRa6wmTQ0FLD6QnqUB9SbyrxH_lLWI8"},
    "mimic": {"$signed": "eyJtaW1pYyI6eyIkc2lnbmVkIjoieCJ9fQ:LIo2MU-sU9C0LoZDtvf0gn0DGBHpkD4dpDZfMA8TYeg"},
}
SECRETS = {  # by cookie
    "y1yy6kgxbokf5b3tijemfys9lmmbt19w": "y1yy6kgxbokf5b3tijemfys9lmmbt19w",
    "short.key": "3f2a746b098f3770c75c5e5af4eacd253900ecfd611e2efd65a7028f55a4c7be",
}


class StoredFormatTests(SimpleTestCase):
    @override_settings(KLATCH={"APPLICATION": "default", "NODES": [NODE]})
    def test_session_of_first_release_is_read(self):
        for cookie, secret in SECRETS.items():
            with self.subTest(cookie):
                get_client().call("POST /v1/sessions", secret, {}, {"secret": secret, "attributes": ATTRIBUTES})
                browser = Browser()
                browser.cookies["sessionid"] = cookie
                self.assertEqual(browser.read(), VALUES)

    def test_session_is_written_as_in_first_release(self):
        self.assertEqual(Browser(**VALUES).state()["attributes"], ATTRIBUTES)
