"""What a save tells the nodes about its request, and what the client logs about conflicts."""

from unittest import mock

from django.conf.urls.i18n import i18n_patterns
from django.test import SimpleTestCase, override_settings
from django.urls import include, path, re_path

from klatch.django.conf import get_client

from . import NODE
from .browser import Browser, call, put, recorded_calls, run_steps
from .fake_nodes import Clock

urlpatterns = [
    path("", run_steps),
    path("reset/<token>/", run_steps),
    re_path(r"^api/", include([re_path(r"^items/(?P<pk>[^/.]+)/$", run_steps)])),
    re_path(r"\Acheck\-out/?\Z", run_steps),
    re_path("basket", run_steps),
    *i18n_patterns(path("cart/<int:item>", run_steps)),
]


@override_settings(ROOT_URLCONF=__name__)
class ReportingTests(SimpleTestCase):
    def setUp(self):
        self.enterContext(
            self.settings(KLATCH={"APPLICATION": "test", "NODES": [NODE]})
        )  # a client that has logged nothing

    def test_route_begins_like_a_lock_path(self):
        browser = Browser(a=1)
        for url, want in (
            ("/reset/secret/?code=secret", "/reset/<token>/"),
            ("/api/items/7/", "/api/items/<pk>/"),
            ("/check-out/", "/check-out"),
            ("/en-us/cart/7", "/cart/<int:item>"),
            ("/shop/baskets", "/shop/baskets"),
            ("/basket" + "é" * 300, "/basket" + "é" * 193),
        ):
            with self.subTest(url), recorded_calls() as calls:
                response = browser.post(url, steps=[put(a=2), call("save"), call("cycle_key")], SCRIPT_NAME="/app")
                sent = [[body["snapshot"][key] for key in ("framework", "method", "route")] for *_, body in calls[1:]]
                self.assertEqual((response.status_code, sent), (200, [["django", "POST", want]] * 3))

    def test_each_outcome_is_logged_once(self):
        for method, key, status in (("POST", "cart", 200), ("GET", "total", 200), ("POST", "total", 409)):
            with self.subTest(method, key=key), self.assertLogs("klatch", "WARNING") as logs:
                for _ in range(2):
                    browser = Browser(cart=0)
                    other = browser.meanwhile(put(cart=1), method="POST" if status == 409 else "GET")
                    steps = (call("get", "cart"), other, put(**{key: 2}))
                    browser.visit(*steps, path="/reset/secret/", method=method, want=status)
                [line] = logs.output
                self.assertRegex(line, f"{method} /reset/<token>/.*(cart|total)")

    def test_ten_texts_are_logged_in_a_minute(self):
        clock = Clock()
        with mock.patch("klatch.client.client.time", clock), self.assertLogs("klatch", "WARNING") as logs:
            for now, want in ((0, 10), (59, 10), (60, 20)):
                clock.now = now
                for i in range(30):
                    get_client().log_conflict(f"conflict {i}")
                self.assertEqual(len(logs.output), want)
