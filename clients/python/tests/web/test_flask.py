"""What is particular to Flask, and the recipes of its guide."""

import contextlib
import io
import itertools
import subprocess
import sys
import tempfile
import time
import warnings
from datetime import datetime
from types import SimpleNamespace
from unittest import TestCase, mock

import flask
import flask_login
import flask_session
import redis
from werkzeug.exceptions import HTTPException

from klatch.flask import Klatch, import_sessions, logout_everywhere, logout_session, sessions_of

from ..browser import crash, is_locked, recorded_calls
from ..test_outages import outage
from .sites import (
    Browser,
    FlaskSite,
    clear,
    flask_cookies,
    flask_sessions,
    get,
    halve,
    locked,
    pop,
    put,
    recipe,
    rotate,
    run_recipe,
    unique,
)


class User(flask_login.UserMixin):
    def __init__(self, name):
        self.id = 1
        self.name = name

    def get_id(self):
        return self.name


def is_logged_in(web):
    return flask_login.current_user.is_authenticated


def make_permanent(web):
    web.session.permanent = True


class ExtensionTests(TestCase):
    def setUp(self):
        self.site = FlaskSite()
        self.app = self.site.app
        self.browser = Browser(FlaskSite())
        self.browser.visit(put(a=1))
        self.browser.site = self.site  # which has had no request, so it still accepts hooks

    def test_page_without_a_session_makes_no_call(self):
        with outage() as calls:
            self.browser.visit().raise_for_status()
        calls.assert_not_called()

    def test_error_page_and_hooks_may_use_the_session(self):
        self.app.register_error_handler(503, lambda error: flask.render_template_string(error.__cause__.code))
        self.app.after_request(lambda response: (flask.session.get("a"), response)[1])
        for steps in ([], [get("a")]):
            with outage():
                response = self.browser.visit(*steps)
            self.assertEqual((response.status_code, response.text), (503, "unavailable"))

    def test_refused_action_reaches_the_error_handler(self):
        self.app.register_error_handler(HTTPException, lambda error: f"{error.code} {error.__cause__.code}")
        for ending in ([], [locked()]):
            response = self.browser.visit(get("a"), self.browser.meanwhile(put(a=unique())), put(b=1), *ending)
            self.assertEqual((response.status_code, response.text), (409, "409 conflict"))

    def test_propagated_exception_releases_the_lock(self):
        self.app.testing = True
        self.assertRaises(ZeroDivisionError, self.browser.visit, crash, path="/locked")
        self.assertFalse(is_locked(self.browser.cookies["session"]))

    def test_copied_context_keeps_the_lock(self):
        def view(web):
            flask.copy_current_request_context(lambda: None)()
            return is_locked(self.browser.cookies["session"])

        self.assertEqual(self.browser.visit(view, path="/locked").results, [True])

    def test_websocket_neither_locks_nor_saves(self):
        @self.app.route("/locked/socket", websocket=True)
        def socket():
            flask.session["a"] += 1
            return ""

        with recorded_calls() as calls:
            headers = self.browser.headers | {"Connection": "upgrade", "Upgrade": "websocket"}
            self.site.send("GET", "/locked/socket", headers).raise_for_status()
        self.assertEqual([route for route, *_ in calls], ["GET /v1/session?passive"])

    def test_read_moves_a_permanent_session_to_the_new_secret_key(self):
        self.browser.visit(put(_permanent=True))
        for fallbacks in (["test"], None):
            self.browser.site = FlaskSite(secret_key="new", config={"SECRET_KEY_FALLBACKS": fallbacks})
            self.assertEqual(self.browser.data(), {"a": 1, "_permanent": True})

    def test_session_transaction(self):
        client = FlaskSite(in_memory=True).app.test_client()
        for want in range(3):
            with client.session_transaction() as session:
                self.assertEqual(session.get("n", 0), want)
                session["n"] = want + 1

    def test_wrong_settings_are_named(self):
        for name, value in {"node": [], "nodes": [], "user": 1, "lock_paths": "/cart", "in_memory": "no"}.items():
            self.assertRaisesRegex(ValueError, f"KLATCH_{name.upper()}", FlaskSite, **{name: value})

    def test_settings_after_init_app_apply(self):
        self.app.config.update(KLATCH_USER="name", KLATCH_LOCK_PATHS=["/page"])
        planted = self.browser.cookies["session"]
        self.assertTrue(self.browser.visit(lambda web: is_locked(planted), put(name=unique())).results[0])
        self.assertNotEqual(self.browser.cookies["session"], planted)

    def test_only_responses_that_may_use_the_session_vary(self):
        app = flask.Flask(__name__)
        app.config.update(SECRET_KEY="test", KLATCH_IN_MEMORY=True, KLATCH_USER=None)
        Klatch(app)
        app.add_url_rule("/text", "text", lambda: "text")
        app.add_url_rule("/file", "file", lambda: flask.send_file(io.BytesIO(), "text/plain"))
        app.add_url_rule("/stream", "stream", lambda: flask.stream_with_context(flask.session.get(k, k) for k in "ab"))
        for path, want in {"/text": None, "/file": None, "/stream": "Cookie"}.items():
            self.assertEqual(app.test_client().get(path, buffered=True).headers.get("Vary"), want, path)

    def test_socketio_event_saves_but_keeps_the_id(self):
        def event(**items):
            """Do what Flask-SocketIO does with manage_session=False."""
            with self.app.test_request_context(headers=self.browser.headers):
                flask.request.sid = "socket"
                flask.request.namespace = "/"
                flask.session.update(items)
                self.app.session_interface.save_session(self.app, flask.session, flask.Response())

        self.assertRaisesRegex(RuntimeError, "ID cannot change", event, user=unique())
        event(a=2)
        self.assertEqual(self.browser.data(), {"a": 2})

    def test_replaced_interface_is_reported(self):
        self.app.testing = True
        self.app.session_interface = flask.sessions.SecureCookieSessionInterface()
        self.assertRaisesRegex(RuntimeError, "has replaced", self.browser.visit)

    def test_recipe_refreshes_once(self):
        refresh = mock.Mock(return_value={"expires_at": time.time() + 3600, "access_token": "new"})
        code = run_recipe("flask", "Refreshing OAuth tokens", session=flask.session, time=time, refresh=refresh)
        self.browser.visit(put(tokens={"expires_at": 0, "refresh_token": "once"}))
        other = self.browser.meanwhile(lambda web: code.access_token())
        response = self.browser.visit(get("tokens"), other, lambda web: code.access_token())
        self.assertEqual((response.results[-1], refresh.call_count), ("new", 1))


class SavingTests(TestCase):
    """What is saved, beside the stock store that has the same settings."""

    def cases(self):
        """Yield the two sites, whether their session is permanent, and whether a page that only reads saves it."""
        for stores, permanent, refresh in itertools.product(
            (flask_cookies, flask_sessions), (True, False), (True, False)
        ):
            saves = refresh and (permanent or stores is flask_sessions)
            yield stores(SESSION_REFRESH_EACH_REQUEST=refresh), permanent, saves

    def test_change_for_display_is_saved_only_by_a_refresh(self):
        for sites, permanent, saves in self.cases():
            for site, path in itertools.product(sites, ("/page", "/locked")):
                browser = Browser(site)
                browser.visit(put(cart=[{"price": 100}], _permanent=permanent))
                prices = [browser.visit(halve, method="GET", path=path).results[0] for _ in range(3)]
                self.assertEqual(prices, [50, 25, 12.5] if saves else [50, 50, 50])

    def test_only_a_refresh_extends_the_lifetime(self):
        for (_, site), permanent, saves in self.cases():
            browser = Browser(site)
            browser.visit(put(a=1, _permanent=permanent))
            with recorded_calls() as calls, mock.patch("time.time", return_value=time.time() + 61):
                browser.visit(get("a"))
            self.assertEqual("GET /v1/session" in [route for route, *_ in calls], saves)

    def test_clear_keeps_the_permanence_only_with_flask_session(self):
        for stores, want in ((flask_cookies(), False), (flask_sessions(SESSION_PERMANENT=False), True)):
            for site in stores:
                browser = Browser(site)
                browser.visit(make_permanent, clear, put(a=1))
                self.assertEqual(browser.visit(lambda web: web.session.permanent).results, [want])


class BookkeepingTests(TestCase):
    """An application that makes the session permanent before each request."""

    def setUp(self):
        self.stock, self.site = flask_cookies()
        for site in (self.stock, self.site):
            site.app.before_request(lambda: make_permanent(flask))

    def test_visitor_without_data_gets_no_session(self):
        for steps in ([], [is_logged_in], [is_logged_in, clear, make_permanent]):
            Browser(self.stock).visit(*steps).raise_for_status()
            for ending in ([], [locked()]):
                with outage() as calls:
                    response = Browser(self.site).visit(*steps, *ending)
                self.assertEqual((response.status_code, response.set_cookies, calls.call_count), (200, {}, 0))

    def test_page_that_uses_no_data_survives_an_outage(self):
        browser = Browser(self.site)
        browser.visit(put(a=1))
        for steps, status in (
            ([], 200),
            ([lambda web: setattr(web.session, "modified", True)], 200),
            ([get("a")], 503),
        ):
            with outage():
                response = browser.visit(*steps)
            self.assertEqual((response.status_code, response.set_cookies), (status, {}))

    def test_page_that_uses_no_data_makes_the_session_permanent(self):
        for before, site in zip(flask_cookies(), (self.stock, self.site), strict=True):
            browser = Browser(before)
            browser.visit(put(a=1))
            browser.site = site
            self.assertTrue(browser.visit().set_cookies["session"]["expires"])
            browser.site = before
            self.assertEqual(browser.data(), {"a": 1, "_permanent": True})

    def test_logout_leaves_no_session(self):
        for steps in ([pop("user")], [clear, make_permanent, is_logged_in], [locked(pop("user"))]):
            browser = Browser(self.site)
            browser.visit(put(user=unique()))
            browser.visit(*steps).raise_for_status()
            self.assertEqual(browser.cookies, {})


class FlaskLoginTests(TestCase):
    def setUp(self):
        def with_default_user(app):
            del app.config["KLATCH_USER"]
            Klatch(app)

        site = FlaskSite(with_default_user)
        self.app = site.app
        names = vars(flask) | vars(flask_login) | {"app": self.app, "login_manager": self.app.login_manager}
        run_recipe("flask", "Devices", **names)
        self.user = User(unique())
        self.app.login_manager.user_loader(User)
        self.browser = Browser(site)
        self.browser.visit(lambda web: flask_login.login_user(self.user, remember=True))

    def test_functions_accept_the_user(self):
        """As in Flask-Security, this user's get_id() is not its id."""
        other = self.browser.copy()
        del other.cookies["session"]
        other.visit(is_logged_in)  # by the remember cookie
        with self.app.app_context():
            first, second = sessions_of(self.user)
            self.assertTrue(logout_session(self.user, first.id))
            self.assertEqual(sessions_of(self.user.get_id()), [second])
            logout_everywhere(self.user)
            self.assertEqual(sessions_of(self.user.get_id()), [])

    def test_user_without_a_name_is_refused(self):
        for app, user in ((self.app, flask_login.AnonymousUserMixin()), (FlaskSite().app, self.user)):
            with app.app_context():
                self.assertRaisesRegex(ValueError, "KLATCH_USER", logout_everywhere, user)

    def test_logout_deletes_the_remember_cookie(self):
        self.browser.visit(lambda web: flask_login.logout_user(), lambda web: logout_everywhere(self.user.get_id()))
        self.assertEqual(self.browser.cookies, {})

    def test_logout_that_keeps_no_keys_still_deletes_the_remember_cookie(self):
        def logout(web):
            flask_login.logout_user()

        for ending in ([], [locked()]):
            browser = Browser(self.browser.site)
            browser.visit(put(a=1), lambda web: flask_login.login_user(self.user, remember=True))
            thief = browser.copy()
            browser.visit(is_logged_in, thief.meanwhile(rotate), logout, *ending).raise_for_status()
            self.assertEqual(browser.cookies, {})

    def test_double_click_on_logout_passes_the_csrf_check(self):
        def logout(web):
            if web.session.get("csrf_token") != "token":  # as in Flask-WTF
                flask.abort(400)
            flask_login.logout_user()

        for site in (FlaskSite(lambda app: None), self.browser.site):
            site.app.login_manager.user_loader(User)
            browser = Browser(site)
            browser.visit(put(csrf_token="token"), lambda web: flask_login.login_user(self.user, remember=True))
            browser.copy().visit(logout)  # the browser ignores the response to the first click
            browser.visit(logout).raise_for_status()
            self.assertEqual(browser.visit(is_logged_in).results, [False])

    def test_refused_login_sets_no_remember_cookie(self):
        logout = self.browser.meanwhile(lambda web: flask_login.logout_user())

        def login(web):
            flask_login.login_user(self.user, remember=True)

        for method, ending in itertools.product(("GET", "POST"), ([], [locked()])):
            self.browser.visit(login)
            response = self.browser.visit(is_logged_in, logout, login, *ending, method=method)
            self.assertEqual((response.status_code, response.set_cookies), (409, {}))

    def test_pages_of_a_user_merge(self):
        self.browser.visit(is_logged_in, self.browser.meanwhile(is_logged_in, put(a=1)), put(b=1))
        self.assertLess({"a", "b"}, self.browser.data().keys())

    def test_recipe_lists_devices(self):
        [device] = self.browser.visit(path="/devices", method="GET").json()
        self.assertTrue(device["current"])


class ImportTests(TestCase):
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        command = ["redis-server", "--port", "0", "--unixsocket", f"{directory}/socket", "--save", ""]
        server = self.enterContext(subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True))
        self.addCleanup(server.kill)
        self.assertTrue(any("ready to accept" in line.lower() for line in server.stdout))
        self.url = f"unix://{directory}/socket"
        self.enterContext(warnings.catch_warnings(action="ignore", category=DeprecationWarning))  # of the signer

    def run_script(self, app):
        script = recipe("flask", "Moving from Redis").replace("redis://127.0.0.1:6379/0", self.url)
        with (
            mock.patch.dict(sys.modules, app=SimpleNamespace(app=app)),
            contextlib.redirect_stdout(io.StringIO()) as output,
        ):
            exec(script, {})
        return output.getvalue()

    def test_expiry_needs_a_time_zone(self):
        with FlaskSite().app.app_context():
            self.assertRaisesRegex(ValueError, "time zone", import_sessions, mock.Mock(), {"id": datetime.now()})

    def test_script_names_values_that_json_changes(self):
        config = {"SESSION_TYPE": "redis", "SESSION_REDIS": self.enterContext(redis.Redis.from_url(self.url))}
        for _ in range(2):
            Browser(FlaskSite(flask_session.Session, config=config)).visit(put(user=unique(), cart={7: 1}, a=[b"a"]))
        with self.assertLogs("klatch", "WARNING") as logs:
            self.assertIn("imported=2", self.run_script(FlaskSite().app))
        [warning] = [line for line in logs.output if "JSON" in line]
        self.assertIn("['cart']", warning)

    def test_script_keeps_cookies_users_and_lifetimes(self):
        client = self.enterContext(redis.Redis.from_url(self.url))
        for signed in (False, True):
            client.flushall()
            client.set("session:corrupt", b"\xc1", ex=3600)
            config = {"SESSION_TYPE": "redis", "SESSION_REDIS": client, "SESSION_USE_SIGNER": signed}
            data = {"user": unique(), "bytes": b"\xff", "_permanent": True}
            browser = Browser(FlaskSite(flask_session.Session, max_age=5400, config=config))
            browser.visit(put(**data))
            browser.site = FlaskSite(config=config)
            with recorded_calls() as calls:
                self.assertIn("imported=1, existing=0, failed=1", self.run_script(browser.site.app))
                self.assertEqual(browser.data(), data)
            (_, headers, created), _, (_, _, renewed) = calls
            self.assertNotIn("first-visit", headers["Prefer"])
            self.assertEqual((created["idle"] // 3600, renewed["idle"]), (1, 86400))
            self.assertIn("imported=0, existing=1", self.run_script(browser.site.app))
            with browser.site.app.app_context():
                self.assertEqual(len(sessions_of(data["user"])), 1)
