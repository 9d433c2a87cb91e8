"""Applications that share a cluster, and those that cannot know their users."""

import subprocess
from datetime import timedelta
from unittest import TestCase

import flask
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.test import SimpleTestCase, override_settings
from django.utils import timezone
from fastapi import Request

import klatch.asgi
import klatch.django
import klatch.flask
from klatch.django.conf import get_client
from klatch.session.remote import RemoteSession

from . import ADMIN_ADDRESSES, BINARY, NODE
from . import browser as django_browser
from .web.sites import ASGISite, Browser, FlaskSite, get, put, unique


def django_named(name):
    return override_settings(KLATCH={"APPLICATION": name, "NODES": [NODE]})


def flask_app(**config):
    """Return an application without Flask-Login."""
    app = flask.Flask(__name__)
    app.testing = True
    app.config.update(SECRET_KEY="test", KLATCH_APPLICATION="test", KLATCH_NODES=[NODE], **config)
    klatch.flask.Klatch(app)
    app.add_url_rule("/", "login", lambda: flask.session.update(flask.request.args) or "")
    return app


class NameTests(SimpleTestCase):
    def test_django_projects_keep_their_users_apart(self):
        user = unique()
        with django_named("blog; ü"):
            reader = django_browser.Browser(_auth_user_id=user)
        with django_named("shop"):
            customer = django_browser.Browser(_auth_user_id=user)
            self.assertEqual(reader.copy().state(), {})
            self.assertEqual(len(klatch.django.sessions_of(user)), 1)
            customer.visit(klatch.django.logout_others)
            klatch.django.logout_everywhere(user)
            self.assertEqual(customer.state(), {})
        with django_named("blog; ü"):
            self.assertEqual(reader.state()["user"], user)
            subprocess.check_output([BINARY, "user", "logout", user, "--admin", ADMIN_ADDRESSES[NODE]])
            self.assertEqual(reader.state(), {})

    def test_flask_and_asgi_applications_keep_their_users_apart(self):
        for site in (FlaskSite, ASGISite):
            user = unique()
            reader, customer = Browser(site(application="blog")), Browser(site(application="shop"))
            reader.visit(put(user=user))
            customer.visit(put(user=user))
            for path in ("/page", "/locked"):
                self.assertEqual(Browser(customer.site, reader.cookies).visit(get("user"), path=path).results, [None])
            [listed] = customer.visit(lambda web: web.sessions_of(web.session["user"])).results
            self.assertEqual(len(listed), 1)
            customer.visit(lambda web: web.logout_everywhere(web.session["user"]))
            self.assertEqual((reader.data(), customer.data()), ({"user": user}, {}))

    def test_logout_reaches_the_applications_that_it_names(self):
        def on_django(user, also):
            klatch.django.logout_everywhere(user, also=also)

        def on_flask(user, also):
            Browser(FlaskSite()).visit(lambda web: web.logout_everywhere(user, also=also))

        def on_asgi(user, also):
            site = ASGISite()

            @site.app.post("/reset")
            async def reset(request: Request):
                await klatch.asgi.logout_everywhere(request, user, also=also)

            site.send("POST", "/reset", {}).raise_for_status()

        for log_out in (on_django, on_flask, on_asgi):
            user = unique()
            browsers = [Browser(FlaskSite(application=name)) for name in ("test", "shop", "a&b ü", "blog")]
            for browser in browsers:
                browser.visit(put(user=user))
            log_out(user, ["shop", "a&b ü"])
            self.assertEqual([browser.data() for browser in browsers], [{}, {}, {}, {"user": user}])
            log_out(user, "blog")
            self.assertEqual(browsers[-1].data(), {})

    def test_session_without_a_name_is_served_by_default_and_revoked_by_all(self):
        user = unique()
        browser = django_browser.Browser(_auth_user_id=user)
        key = unique()
        RemoteSession(get_client, "", None).create(key, {"user": user, "attributes": browser.state()["attributes"]})
        browser.cookies["sessionid"] = key
        self.assertEqual(browser.copy().state(), {})
        with django_named("default"):
            self.assertEqual(browser.state()["user"], user)
        klatch.django.logout_everywhere(user)
        with django_named("default"):
            self.assertEqual(browser.state(), {})

    def test_import_uses_the_name(self):
        engine = "django.contrib.sessions.backends.cache"
        with self.settings(SESSION_ENGINE=engine):
            old = django_browser.Browser(a=1)
        klatch.django.import_sessions(engine, {old.key: timezone.now() + timedelta(hours=1)})
        self.assertEqual(old.copy().read(), {"a": 1})
        with django_named("default"):
            self.assertEqual(old.copy().read(), {})

    def test_url_that_ends_in_v1_is_named_as_the_cause(self):
        with override_settings(KLATCH={"APPLICATION": "test", "NODES": [NODE + "/v1"]}):
            self.assertRaisesMessage(klatch.django.KlatchError, "must not end in /v1", klatch.django.sessions_of, 1)

    def test_start_and_job_fail_without_a_name(self):
        self.assertRaisesRegex(ValueError, "KLATCH_APPLICATION .* 'default'", FlaskSite, application=None)
        self.assertRaisesRegex(
            ValueError, "application .* 'default'", ASGISite(application=None).app.build_middleware_stack
        )
        with django_named(None):
            self.assertEqual([error.id for error in checks.run_checks()], ["klatch.E003"])
            for start in (lambda: klatch.django.SessionMiddleware(print), lambda: klatch.django.logout_everywhere(1)):
                self.assertRaisesRegex(ImproperlyConfigured, "APPLICATION.* 'default'", start)


class UnknownUserTests(TestCase):
    def test_flask_without_flask_login_must_name_its_user(self):
        app = flask_app()
        self.assertRaisesRegex(ValueError, "KLATCH_USER", app.test_client().get, "/?username=ann")
        with app.app_context():
            self.assertRaisesRegex(ValueError, "KLATCH_USER", klatch.flask.logout_everywhere, "ann")

    def test_planted_cookie_is_not_logged_in_by_an_own_login(self):
        client = flask_app(KLATCH_USER="username").test_client()
        client.get("/?theme=dark")
        planted = client.get_cookie("session").value
        client.get("/?username=ann")
        self.assertNotEqual(client.get_cookie("session").value, planted)

    def test_flask_and_asgi_cannot_revoke_without_users(self):
        calls = (
            ("sessions_of", "ann"),
            ("logout_everywhere", "ann"),
            ("logout_session", "ann", "id"),
            ("logout_others",),
        )

        def view(web):
            for name, *args in calls:
                self.assertRaisesRegex(RuntimeError, "(?i)setting (KLATCH_)?USER", getattr(web, name), *args)

        for site in (FlaskSite(user=None), ASGISite(user=None)):
            Browser(site).visit(view).raise_for_status()
        with flask_app(KLATCH_USER=None).app_context():
            self.assertRaisesRegex(RuntimeError, "KLATCH_USER", klatch.flask.logout_everywhere, "ann")

    def test_django_cannot_revoke_without_users(self):
        with override_settings(INSTALLED_APPS=[]):
            for function in (klatch.django.sessions_of, klatch.django.logout_everywhere):
                self.assertRaisesRegex(ImproperlyConfigured, r"KLATCH\['USER'\]", function, "ann")
        own_login = django_browser.Browser(username="ann")
        self.assertRaisesRegex(RuntimeError, r"KLATCH\['USER'\]", own_login.visit, klatch.django.logout_others)

    def test_django_refuses_an_object_that_names_no_user(self):
        self.assertRaisesRegex(ValueError, "is not a user", klatch.django.logout_everywhere, {"sub": "ann"})
