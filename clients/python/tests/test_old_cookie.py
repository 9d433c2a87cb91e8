"""Requests that arrive with the cookie from before a login or a rotation."""

from unittest import TestCase as PlainTestCase

import flask_login
import flask_wtf.csrf
from django.conf import settings
from django.contrib import auth
from django.middleware import csrf
from django.test import Client, TestCase, override_settings

from . import browser as django
from .web.sites import (
    ASGISite,
    Browser,
    FlaskSite,
    clear,
    flask_cookies,
    flask_sessions,
    get,
    locked,
    pop,
    put,
    rotate,
    unique,
)
from .web.test_flask import User


class WebTests(PlainTestCase):
    def replaced(self, *steps, **data):
        """Yield, for each framework and kind of path, a browser after the steps, and a copy of it from before."""
        for site in (FlaskSite(), ASGISite()):
            for path in ("/page", "/locked"):
                browser = Browser(site)
                browser.visit(put(**data))
                old = browser.copy()
                browser.visit(*steps).raise_for_status()
                yield browser, old, path

    def test_old_cookie_shows_no_role_or_voucher(self):
        for steps, data in (([pop("gain"), rotate], {"user": unique()}), ([put(user=unique())], {})):
            for browser, old, path in self.replaced(*steps, gain=1, **data):
                for step in (get("gain"), get("user"), lambda web: locked(get("gain"))(web)[0]):
                    response = old.visit(step, path=path)
                    self.assertEqual((response.status_code, response.results, response.set_cookies), (200, [None], {}))
                self.assertIn("user", browser.data())

    def test_old_cookie_saves_nothing_and_only_a_real_change_is_refused(self):
        for last in (rotate, id):
            for browser, old, path in self.replaced(put(user=unique()), last, cart=1):
                for method, step, status in (
                    ("GET", put(seen=1), 200),
                    ("GET", locked(put(seen=1)), 409),
                    ("POST", put(csrf_token="x"), 200),
                    ("POST", put(seen=1), 409),
                ):
                    response = old.visit(step, path=path, method=method)
                    self.assertEqual((response.status_code, response.set_cookies), (status, {}))
                self.assertEqual(browser.data().keys(), {"user", "cart"})

    def test_old_cookie_can_log_out(self):
        for _, old, path in self.replaced(rotate, user=unique()):
            old.visit(clear, path=path).raise_for_status()
            self.assertEqual(old.cookies, {})

    def test_double_click_on_a_login_that_names_no_user(self):
        for _, old, path in self.replaced(put(token=1), rotate, cart=1):
            old.visit(put(token=2), rotate, path=path).raise_for_status()
            self.assertEqual(old.data(), {"token": 2})

    def test_double_click_keeps_the_csrf_token_and_the_cart_in_one_session(self):
        user = unique()
        for first, old, path in self.replaced(put(user=user), cart=1, csrf="x"):
            self.assertEqual(old.visit(get("csrf"), put(user=user), path=path).results, ["x", None])
            self.assertEqual([old.data(), first.data()], [{"user": user, "cart": 1, "csrf": "x"}] * 2)
            old.visit(put(cart=0), path=path).raise_for_status()
            self.assertEqual(first.data()["cart"], 0)


class FlaskWTFTests(PlainTestCase):
    def sites(self, **config):
        for site in (*flask_cookies(**config), *flask_sessions(**config)):
            site.app.config.update(KLATCH_USER="_user_id", WTF_CSRF_CHECK_DEFAULT=False)
            site.app.login_manager.user_loader(User)
            yield site

    def test_double_click_passes_the_check_as_on_the_stock_stores(self):
        def form(web):
            flask_login.current_user.get_id()
            return flask_wtf.csrf.generate_csrf()

        def submit(token, remember):
            def step(web):
                flask_wtf.csrf.validate_csrf(token)
                if flask_login.current_user.is_anonymous:
                    flask_login.login_user(User(name), remember)

            return step

        for config in ({}, {"WTF_CSRF_FIELD_NAME": "form_key"}):
            for site in self.sites(**config):
                for path, remember in (("/page", False), ("/page", True), ("/locked", False)):
                    name = unique()
                    browser = Browser(site)
                    browser.visit(put(cart=1))
                    [token] = browser.visit(form, method="GET").results
                    browser.copy().visit(submit(token, remember), path=path)  # the browser ignores this response
                    browser.copy().visit(form, method="GET").raise_for_status()  # another tab
                    browser.visit(submit(token, remember), path=path).raise_for_status()
                    self.assertEqual(browser.visit(get("_user_id"), get("cart")).results, [name, 1])

    def test_logout_user_with_the_old_cookie_deletes_the_cookie(self):
        site = FlaskSite(user="_user_id")
        site.app.login_manager.user_loader(User)
        browser = Browser(site)
        browser.visit(lambda web: flask_login.login_user(User(unique())))
        browser.copy().visit(rotate)
        browser.visit(lambda web: flask_login.logout_user()).raise_for_status()
        self.assertEqual(browser.cookies, {})


@override_settings(
    CSRF_USE_SESSIONS=True, MIDDLEWARE=["klatch.django.SessionMiddleware", "django.middleware.csrf.CsrfViewMiddleware"]
)
class DjangoTests(TestCase):
    def on_both_engines(self, scenario):
        results = []
        for engine in ("django.contrib.sessions.backends.db", "klatch.django"):
            with self.settings(SESSION_ENGINE=engine):
                results.append(scenario())
        return results

    def test_old_cookie_shows_no_voucher(self):
        def scenario():
            browser = django.Browser(voucher=1)
            old = browser.copy()
            browser.visit(django.login(1))
            return browser.read(), old.read()

        self.assertEqual(self.on_both_engines(scenario), [({"voucher": 1}, {})] * 2)

    def test_csrf_token_of_a_late_request_is_dropped(self):
        browser = django.Browser(a=1)
        old = browser.copy()
        browser.visit(django.login(1))
        for method, path in (("GET", "/"), ("GET", "/locked"), ("POST", "/")):
            for ending in ([], [django.call("save")]):
                self.assertEqual(old.visit(csrf.get_token, *ending, method=method, path=path).cookies, {})
        self.assertEqual(old.submit(django.put(a=2), want=400).cookies, {})
        self.assertEqual((browser.read(), browser.state()["user"]), ({"a": 1}, "1"))

    def test_double_click_gets_the_statuses_of_the_database_engine(self):
        def scenario(login):
            client = Client(enforce_csrf_checks=True)
            tokens = []
            client.get("/", steps=[lambda request: tokens.append(csrf.get_token(request))])
            first = Client(enforce_csrf_checks=True)
            first.cookies["sessionid"] = client.cookies["sessionid"].value
            return [
                each.post("/", {"csrfmiddlewaretoken": tokens[0]}, steps=[login]).status_code
                for each in (first, client)
            ]

        # Django's login() replaces the key on any engine, so the second click finds no token.
        self.assertEqual(self.on_both_engines(lambda: scenario(django.login(1))), [[200, 403]] * 2)
        self.assertEqual(self.on_both_engines(lambda: scenario(django.put(_auth_user_id="1"))), [[200, 200]] * 2)

    def test_double_click_leaves_the_cart_with_the_cookie_that_stays(self):
        for stays in (0, 1):
            for path in ("/", "/locked"):
                first = django.Browser(cart=1)
                clicks = [first, first.copy()]
                for click in clicks:
                    click.submit(django.login(1), path=path)
                clicks[stays].visit(lambda r: r.session.update({"paid": r.session.pop("cart", 0)}), path=path)
                self.assertEqual([clicks[stays].read(), clicks[1 - stays].read()], [{"paid": 1}, {}])
                self.assertEqual([click.state()["user"] for click in clicks], ["1", "1"])

    def test_double_click_on_a_hand_made_login_keeps_the_cart(self):
        with self.settings(KLATCH=settings.KLATCH | {"USER": lambda session: session.get("user")}):
            browser = django.Browser(cart=1)
            for click in (browser.copy(), browser):
                click.submit(django.call("cycle_key"), django.put(user="ann"))
            self.assertEqual(browser.read(), {"cart": 1, "user": "ann"})

    def test_old_cookie_can_log_in_and_out(self):
        for step, want in ((django.login(2), "2"), (auth.logout, None)):
            old = django.Browser(voucher=1)
            old.copy().visit(django.login(1))
            self.assertIn("sessionid", old.submit(django.load, step).cookies)
            self.assertEqual((old.state().get("user"), old.read()), (want, {}))
