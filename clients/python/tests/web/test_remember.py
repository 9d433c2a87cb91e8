"""Flask-Login's remember cookie."""

import subprocess
import time
from datetime import timedelta
from unittest import TestCase

import flask
import flask_login
from werkzeug.http import parse_date

import klatch.flask

from .. import ADMIN_ADDRESSES, BINARY, NODE, start_node
from ..browser import recorded_calls
from ..test_outages import outage
from .sites import Browser, FlaskSite, clear, locked, rotate, unique
from .test_flask import User

COOKIE = "remember_token"


def new_site(extension=klatch.flask.Klatch, user="_user_id", **options):
    site = FlaskSite(extension, user=user, **options)
    site.app.login_manager.user_loader(User)
    return site


def who(web):
    return flask_login.current_user.get_id()


def logout_user(web):
    flask_login.logout_user()


def restarted(browser):
    """Return a browser that has only the remember cookie, like one whose session has expired."""
    return Browser(browser.site, {COOKIE: browser.cookies[COOKIE]})


class RememberCase(TestCase):
    options = {}

    def setUp(self):
        self.site = new_site(**self.options)
        self.name = unique()

    def login(self, **options):
        return lambda web: flask_login.login_user(User(self.name), **options)

    def device(self, site=None, **options):
        browser = Browser(site or self.site)
        browser.visit(self.login(remember=True, **options)).raise_for_status()
        return browser

    def assert_user(self, browser, want):
        response = browser.visit(who, method="GET")
        self.assertEqual((response.status_code, response.results), (200, [want]))


class LogoutTests(RememberCase):
    def ways(self):
        def from_laptop(step):
            return lambda phone: self.device().visit(step).raise_for_status()

        def end_listed(web):
            for session in web.sessions_of(self.name):
                if not session.current:
                    web.logout_session(self.name, session.id)

        return {
            "logout_user": lambda phone: phone.visit(logout_user),
            "logout_user in a block": lambda phone: phone.visit(locked(logout_user)),
            "clear": lambda phone: self.assertEqual(phone.visit(clear, who).results, [None, None]),
            "logout_session": from_laptop(end_listed),
            "logout_others": from_laptop(lambda web: web.logout_others()),
            "logout_everywhere": from_laptop(lambda web: web.logout_everywhere(self.name)),
            "own logout_everywhere": lambda phone: phone.visit(who, lambda web: web.logout_everywhere(self.name)),
        }

    def test_every_way_logs_the_device_out(self):
        def restore(phone):
            del phone.cookies["session"]
            phone.visit(who)

        def log_in_without_remember(phone):
            del phone.cookies["session"]
            phone.visit(self.login())

        for way, log_out in self.ways().items():
            for history in (id, restore, log_in_without_remember, lambda phone: phone.visit(rotate)):
                with self.subTest(way=way, history=history.__name__):
                    phone = self.device()
                    history(phone)
                    thief = restarted(phone)
                    log_out(phone)
                    self.assert_user(phone, None)
                    self.assert_user(thief, None)

    def test_logout_without_a_session(self):
        for way in ("logout_user", "clear", "own logout_everywhere"):
            with self.subTest(way):
                phone = restarted(self.device())
                thief = phone.copy()
                self.ways()[way](phone)
                self.assertEqual(phone.cookies, {})
                self.assert_user(thief, None)

    def test_logout_spares_other_devices(self):
        phone, laptop = self.device(), self.device()
        phone.visit(logout_user)
        self.assert_user(restarted(laptop), self.name)
        self.assertEqual(len(laptop.visit(lambda web: web.sessions_of(self.name)).results[0]), 2)

    def test_caller_of_logout_others_stays_remembered_but_a_copy_does_not(self):
        for prepare in (Browser.copy, restarted):
            laptop = prepare(self.device())
            thief = restarted(laptop)
            laptop.visit(who, lambda web: web.logout_others()).raise_for_status()
            self.assert_user(restarted(laptop), self.name)
            self.assert_user(thief, None)

    def test_password_change_may_log_in_again(self):
        laptop = self.device()
        thief = restarted(laptop)
        laptop.visit(lambda web: web.logout_everywhere(self.name), self.login(remember=True)).raise_for_status()
        self.assert_user(restarted(laptop), self.name)
        self.assert_user(thief, None)


class InMemoryLogoutTests(LogoutTests):
    options = {"in_memory": True}


class CookieTests(RememberCase):
    def test_stock_cookie_survives_a_logout_and_klatch_refuses_it(self):
        stock = self.device(new_site(lambda app: None))
        thief = restarted(stock)
        stock.visit(logout_user)
        self.assert_user(thief.copy(), self.name)
        self.assert_user(Browser(self.site, thief.cookies), None)

    def test_command_logs_the_device_out(self):
        phone = self.device()
        subprocess.check_output([BINARY, "user", "logout", self.name, "--admin", ADMIN_ADDRESSES[NODE]])
        self.assert_user(phone, None)

    def test_eviction_logs_the_device_out(self):
        site = new_site(nodes=[start_node("--session.per-user=1")])
        phone, laptop = self.device(site), self.device(site)
        self.assert_user(phone, None)
        self.assert_user(laptop, self.name)

    def test_expiry_of_the_session_keeps_the_cookie(self):
        phone = self.device(new_site(max_age=1))
        phone.site = self.site
        with self.site.app.app_context():
            while klatch.flask.sessions_of(self.name):
                time.sleep(0.1)
        self.assert_user(phone, self.name)
        self.assertEqual(phone.visit(lambda web: flask_login.login_fresh()).results, [False])

    def test_request_in_flight_does_not_undo_a_logout(self):
        phone = self.device()
        late_tab, slow_tab = phone.copy(), restarted(phone)
        response = slow_tab.visit(who, phone.meanwhile(logout_user), method="GET")
        self.assertEqual((response.status_code, response.set_cookies), (409, {}))
        self.assert_user(late_tab, None)
        with self.site.app.app_context():
            self.assertEqual(klatch.flask.sessions_of(self.name), [])

    def test_own_prefix_does_not_revive_a_revoked_cookie(self):
        ann = self.device()
        revoked = ann.cookies[COOKIE].split(".", 2)[2]
        ann.visit(logout_user)
        self.name = unique()
        prefix = self.device().cookies[COOKIE].split(".", 2)[:2]
        for cookie in (".".join([*prefix, revoked]), revoked, "", "a" * 22 + ".1.x"):
            self.assert_user(Browser(self.site, {COOKIE: cookie}), None)

    def test_cookie_of_another_application_or_the_previous_user_logs_nobody_in(self):
        shared = self.device()
        ann = restarted(shared)
        self.assert_user(Browser(new_site(application="blog"), ann.cookies), None)
        del shared.cookies["session"]
        self.name = unique()
        shared.visit(self.login()).raise_for_status()
        self.assertNotIn(COOKIE, shared.cookies)
        self.assert_user(ann, None)

    def test_outage_fails_the_request_and_keeps_the_cookie(self):
        self.site.app.register_error_handler(503, lambda error: flask.render_template_string("later"))
        phone = restarted(self.device())
        with outage():
            response = phone.visit(who)
            self.assertEqual((response.status_code, response.text, response.set_cookies), (503, "later", {}))
            phone.visit().raise_for_status()
        self.assert_user(phone, self.name)

    def test_page_of_a_logged_in_user_makes_one_call(self):
        phone = self.device()
        with recorded_calls() as calls:
            self.assert_user(phone, self.name)
        self.assertEqual(len(calls), 1)

    def test_attributes_are_those_of_flask_login(self):
        self.name = 'ann; "é"@example.com'
        settings = {"NAME": "me", "DOMAIN": "site.test", "PATH": "/page", "SECURE": True, "SAMESITE": "Strict"}
        for config in ({}, {f"REMEMBER_COOKIE_{name}": value for name, value in settings.items()}):
            name = config.get("REMEMBER_COOKIE_NAME", COOKIE)
            attributes = []
            for site in (new_site(lambda app: None, config=config), new_site(config=config)):
                cookie = Browser(site).visit(self.login(remember=True, duration=timedelta(days=3))).set_cookies[name]
                days = round((parse_date(cookie["expires"]).timestamp() - time.time()) / 86400)
                attributes.append(dict(cookie, expires=days))
                self.assert_user(Browser(site, {name: cookie.coded_value}), self.name)
            self.assertEqual(*attributes)

    def test_refresh_keeps_the_token(self):
        phone = self.device(new_site(config={"REMEMBER_COOKIE_REFRESH_EACH_REQUEST": True}))
        before = phone.cookies[COOKIE]
        self.assertEqual(phone.visit(who, phone.meanwhile(who)).set_cookies[COOKIE].value, before)
        response = phone.visit(who, phone.meanwhile(logout_user), method="GET")
        self.assertEqual((response.status_code, response.set_cookies.get(COOKIE)), (200, None))

    def test_cookie_that_no_logout_could_revoke_is_refused(self):
        site = new_site(user="account")
        site.app.testing = True
        self.assertRaisesRegex(RuntimeError, "KLATCH_USER", self.device, site)
