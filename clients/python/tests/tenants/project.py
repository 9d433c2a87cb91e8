"""A project with django-tenants, and its tests. test_sites.py runs it, with PGHOST and KLATCH_NODES."""

import contextlib
import io
import unittest

import django
from asgiref.sync import async_to_sync
from django.conf import settings
from django.contrib import auth
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.core.management.base import SystemCheckError
from django.db import connection
from django.http import JsonResponse
from django.test import Client, override_settings
from django.urls import re_path

import klatch_django

APPS = ["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions"]
SHARED_APPS = ["django_tenants", "customers", "klatch_django", *APPS]

settings.configure(
    SECRET_KEY="only for tests",
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=SHARED_APPS,
    SHARED_APPS=SHARED_APPS,
    TENANT_APPS=APPS,
    TENANT_MODEL="customers.Customer",
    TENANT_DOMAIN_MODEL="customers.Domain",
    DEFAULT_AUTO_FIELD="django.db.models.BigAutoField",
    DATABASES={"default": {"ENGINE": "django_tenants.postgresql_backend", "NAME": "postgres", "USER": "postgres"}},
    DATABASE_ROUTERS=["django_tenants.routers.TenantSyncRouter"],
    MIDDLEWARE=[
        "django_tenants.middleware.main.TenantMainMiddleware",
        "klatch_django.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    SESSION_ENGINE="klatch_django",
    KLATCH={"SITE": lambda: connection.schema_name, "LOCK_PATHS": ["/locked"]},
)
django.setup()

from customers.models import Customer, Domain  # noqa: E402

database_engine = override_settings(SESSION_ENGINE="django.contrib.sessions.backends.db")


async def read_in_block(request):
    async with request.session.lock():
        await request.session.aget("plan")


def view(request):
    if request.path == "/login":
        auth.login(request, auth.get_user_model().objects.get(pk=1))
        request.session["plan"] = request.tenant.schema_name
    elif request.path == "/logout-others":
        klatch_django.logout_others(request)
    elif request.path == "/block":
        async_to_sync(read_in_block)(request)
    return JsonResponse({"plan": request.session.get("plan")})


urlpatterns = [re_path("", view)]


def login(host):
    return Client().get("/login", headers={"Host": host}).cookies["sessionid"].value


def plan(host, key, path="/"):
    return Client().get(path, headers={"Host": host, "Cookie": f"sessionid={key}"}).json()["plan"]


def setUpModule():
    with connection.schema_editor() as editor:
        editor.create_model(Customer)
        editor.create_model(Domain)
    for name in ("acme", "globex"):
        customer = Customer(schema_name=name)
        customer.save(verbosity=0)
        Domain.objects.create(tenant=customer, domain=name)
        with customer:
            auth.get_user_model().objects.create(pk=1)


class TenantTests(unittest.TestCase):
    def test_cookie_works_only_at_its_customer(self):
        for engine in (database_engine, contextlib.nullcontext()):
            with engine:
                key = login("acme")
                for path in ("/", "/locked", "/block"):
                    self.assertEqual([plan("globex", key, path), plan("acme", key, path)], [None, "acme"])

    def test_logout_spares_user_1_of_another_customer(self):
        for engine in (database_engine, contextlib.nullcontext()):
            with engine:
                keys = {host: login(host) for host in ("acme", "globex")}
                plan("acme", login("acme"), "/logout-others")
                self.assertEqual([plan(*item) for item in keys.items()], [None, "globex"])

    def test_import_copies_each_schema(self):
        with database_engine:
            keys = {host: login(host) for host in ("acme", "globex")}
        with contextlib.redirect_stdout(io.StringIO()):
            call_command("all_tenants_command", "klatch_import_sessions")
        self.assertEqual([plan(*item) for item in keys.items()], ["acme", "globex"])
        self.assertIsNone(plan("globex", keys["acme"]))

    def test_check_and_import_fail_without_the_setting(self):
        call_command("check", stdout=io.StringIO())
        with override_settings(KLATCH={}):
            self.assertRaisesRegex(SystemCheckError, "klatch.E002", call_command, "check")
            self.assertRaisesRegex(ImproperlyConfigured, "SITE", klatch_django.import_sessions)


unittest.main()
