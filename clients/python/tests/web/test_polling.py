"""A Flask route that a page polls to stay logged in, and that does not use the session."""

import itertools
import time
from unittest import TestCase, mock

from klatch.client.cluster import Cluster

from ..browser import recorded_calls
from ..test_outages import outage
from .sites import Browser, FlaskSite, flask_cookies, flask_sessions, put


def later():
    return mock.patch("time.time", return_value=time.time() + 61)


class PollingTests(TestCase):
    def test_poll_extends_the_sessions_that_the_stock_store_extends(self):
        for stores, permanent, refresh in itertools.product((flask_cookies, flask_sessions), *[(True, False)] * 2):
            extends = refresh and (permanent or stores is flask_sessions)
            for is_klatch, site in enumerate(stores(SESSION_REFRESH_EACH_REQUEST=refresh)):
                with self.subTest(stores.__name__, permanent=permanent, refresh=refresh, is_klatch=is_klatch):
                    browser = Browser(site)
                    browser.visit(put(a=1, _permanent=permanent))
                    with later(), recorded_calls() as calls:
                        response = browser.visit(method="GET")
                        browser.visit(method="GET")
                    if permanent:  # otherwise the cookie has no expiry, and Flask-Session extends only its record
                        self.assertEqual("session" in response.set_cookies, extends)
                    want = ["GET /v1/session?passive", "GET /v1/session"] if extends and is_klatch else []
                    self.assertEqual([route for route, *_ in calls], want)

    def test_poll_is_served_in_an_outage_and_skips_a_known_one(self):
        browser = Browser(FlaskSite())
        browser.visit(put(a=1, _permanent=True))
        for is_known in (False, True):
            with later(), outage() as calls, mock.patch.object(Cluster, "is_failing", is_known):
                response = browser.visit(method="GET")
            self.assertEqual((response.status_code, response.set_cookies, calls.called), (200, {}, not is_known))

    def test_poll_brings_back_no_ended_session_and_then_makes_no_call(self):
        browser = Browser(FlaskSite())
        browser.visit(put(a=1, _permanent=True))
        browser.copy().visit(lambda web: web.session.clear())
        with later(), recorded_calls() as calls:
            for _ in range(2):
                self.assertNotIn("session", browser.visit(method="GET").set_cookies)
        self.assertEqual(len(calls), 1)

    def test_change_of_permanence_fails_in_an_outage(self):
        for before, after in itertools.product((True, False), repeat=2):
            browser = Browser(FlaskSite())
            browser.visit(put(a=1, _permanent=before))
            with outage():
                response = browser.visit(lambda web, value=after: setattr(web.session, "permanent", value))
            self.assertEqual(response.status_code, 200 if before == after else 503)
