"""One process that serves several customers: KLATCH["SITE"]."""

import contextlib
import glob
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from datetime import timedelta
from pathlib import Path
from unittest import mock

from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.test import SimpleTestCase, override_settings
from django.utils import timezone

from klatch.django import (
    SessionMiddleware,
    SessionStore,
    import_sessions,
    logout_everywhere,
    logout_others,
    logout_session,
    sessions_of,
)

from . import ADMIN_ADDRESSES, BINARY, NODE
from .browser import Browser, load, login, put

CACHE_ENGINE = "django.contrib.sessions.backends.cache"

current = threading.local()


def site():
    return getattr(current, "site", None)


def at(name):
    return mock.patch.object(current, "site", name, create=True)


def switch_to(name):
    return lambda request: setattr(current, "site", name)


def make_key(key, prefix, version):
    return f"{site()}:{key}"


def logged_in():
    browser = Browser(plan=site())
    browser.visit(login(1))
    return browser


@override_settings(
    KLATCH={"APPLICATION": "test", "NODES": [NODE], "SITE": f"{__name__}.site", "LOCK_PATHS": ["/locked"]},
    CACHES={"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache", "KEY_FUNCTION": make_key}},
)
class KeyFunctionTests(SimpleTestCase):
    def setUp(self):
        self.enterContext(at("acme"))

    def test_cookie_works_only_at_its_site(self):
        for engine in (CACHE_ENGINE, "klatch.django"):
            with self.subTest(engine), self.settings(SESSION_ENGINE=engine):
                browser = logged_in()
                with at("globex"):
                    self.assertEqual(browser.copy().read(), {})
                    browser.copy().session.flush()
                self.assertEqual(browser.read(), {"plan": "acme"})

    def test_logouts_spare_user_1_of_another_site(self):
        def by_id(request):
            for session in sessions_of(1):
                self.assertTrue(logout_session(1, session.id))
            self.assertIsNone(request.session.session_key)

        def by_command(request):
            subprocess.check_output([BINARY, "user", "logout", "acme/1", "--admin", ADMIN_ADDRESSES[NODE]])

        with at("globex"):
            stranger = logged_in()
        for way in (logout_others, lambda request: logout_everywhere(1), by_id, by_command):
            other = logged_in()
            logged_in().visit(way)
            self.assertEqual(other.read(), {})
            with at("globex"):
                self.assertEqual(stranger.read(), {"plan": "globex"})

    def test_missing_site_fails_only_pages_that_use_the_session(self):
        browser = logged_in()
        for name in (None, "", False, "a/b", object()):
            with self.subTest(name), at(name):
                browser.visit()
                self.assertRaisesMessage(ImproperlyConfigured, "SITE", browser.visit, load)
                for function in (SessionStore().create, import_sessions, lambda: logout_everywhere(1)):
                    self.assertRaisesMessage(ImproperlyConfigured, "SITE", function)

    def test_session_is_saved_at_the_site_from_which_it_was_loaded(self):
        browser = Browser(a=1)
        browser.visit(put(a=2), switch_to("globex"), login(1))
        with at("acme"):
            self.assertEqual((browser.read(), browser.state()["user"]), ({"a": 2}, "acme/1"))

    def test_site_that_is_selected_after_the_lock_is_an_error(self):
        with self.assertRaisesMessage(ImproperlyConfigured, "MIDDLEWARE"):
            logged_in().visit(switch_to("globex"), load, path="/locked")

    def test_import_copies_to_the_current_site(self):
        with self.settings(SESSION_ENGINE=CACHE_ENGINE):
            old = logged_in()
        import_sessions(CACHE_ENGINE, {old.key: timezone.now() + timedelta(hours=1)})
        self.assertEqual(old.copy().state()["user"], "acme/1")
        with at("globex"):
            self.assertEqual(old.copy().read(), {})

    def test_import_of_nothing_is_reported(self):
        with self.assertLogs("klatch", "WARNING"):
            import_sessions(CACHE_ENGINE, {})

    def test_start_and_job_fail_without_the_setting_unless_silenced(self):
        self.assertEqual(checks.run_checks(), [])
        self.enterContext(self.settings(KLATCH={"APPLICATION": "test", "NODES": [NODE]}))
        self.assertEqual([error.id for error in checks.run_checks()], ["klatch.E004"])
        for start in (lambda: SessionMiddleware(load), SessionStore, import_sessions, lambda: logout_everywhere(1)):
            self.assertRaisesMessage(ImproperlyConfigured, "KLATCH['SITE']", start)
        with self.settings(SILENCED_SYSTEM_CHECKS=["klatch.E004"]):
            self.assertEqual(Browser(a=1).read(), {"a": 1})


@contextlib.contextmanager
def postgres():
    """Run a server, and yield the directory of its socket."""
    programs = os.pathsep.join([os.environ["PATH"], *glob.glob("/usr/lib/postgresql/*/bin")])
    user = "nobody" if os.geteuid() == 0 else None  # PostgreSQL refuses to run as root

    def pg_ctl(*args):
        subprocess.check_output(["pg_ctl", "-D", "data", *args], cwd=directory, user=user, env={"PATH": programs})

    with tempfile.TemporaryDirectory(dir="/tmp") as directory:  # a socket's path must be short
        if user:
            shutil.chown(directory, user)
        pg_ctl("init", "-o", "--username=postgres --auth=trust --encoding=UTF8 --no-sync")
        pg_ctl("start", "-l", "log", "-o", f"-F -p 5432 -h '' -k {directory}")
        try:
            yield directory
        finally:
            pg_ctl("stop", "-m", "immediate")


class DjangoTenantsTests(SimpleTestCase):
    def test_project(self):
        tests = Path(__file__).parent
        path = os.pathsep.join([str(tests.parent), *sys.path])
        with postgres() as host:
            env = os.environ | {"PGHOST": host, "PGPORT": "5432", "KLATCH_NODES": NODE, "PYTHONPATH": path}
            command = [sys.executable, tests / "tenants" / "project.py"]
            result = subprocess.run(command, env=env, capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stderr)
