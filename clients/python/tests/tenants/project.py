"""A project with django-tenants, and its tests. test_sites.py runs it, with PGHOST and KLATCH_NODES."""

import contextlib
import io
import unittest
from pathlib import Path

import django
from asgiref.sync import async_to_sync
from django.conf import settings
from django.contrib import auth
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.core.management.base import CommandError, SystemCheckError
from django.core.wsgi import get_wsgi_application
from django.db import connection, transaction
from django.http import JsonResponse
from django.test import Client, override_settings
from django.urls import re_path

import klatch.django

APPS = ["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions"]
SHARED_APPS = ["django_tenants", "customers", "klatch.django", *APPS]


def options_in_guide():
    guide = (Path(__file__).parents[4] / "docs/frameworks/django.md").read_text("utf-8")
    section = guide.partition("## Many sites in one process")[2]
    names = {}
    exec(section.split("```")[1].removeprefix("python"), names)
    return names["KLATCH"]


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
        "klatch.django.SessionMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    SESSION_ENGINE="klatch.django",
    KLATCH=options_in_guide() | {"LOCK_PATHS": ["/locked"]},
)
django.setup()

from customers.models import Customer, Domain  # noqa: E402
from django_tenants.utils import schema_context, tenant_context  # noqa: E402

database_engine = override_settings(SESSION_ENGINE="django.contrib.sessions.backends.db")


async def read_in_block(request):
    async with request.session.lock():
        await request.session.aget("plan")


def view(request):
    if request.path == "/login":
        auth.login(request, auth.get_user_model().objects.get(pk=1))
        request.session["plan"] = request.tenant.schema_name
    elif request.path == "/logout-others":
        klatch.django.logout_others(request)
    elif request.path == "/block":
        async_to_sync(read_in_block)(request)
    elif request.path == "/signup":
        with tenant_context(request.tenant):
            create_customer("hooli")
    return JsonResponse({"plan": request.session.get("plan")})


urlpatterns = [re_path("", view)]


def login(host):
    return Client().get("/login", headers={"Host": host}).cookies["sessionid"].value


def plan(host, key, path="/"):
    return Client().get(path, headers={"Host": host, "Cookie": f"sessionid={key}"}).json()["plan"]


def create_customer(name):
    connection.set_schema_to_public()
    customer = Customer(schema_name=name)
    customer.save(verbosity=0)
    Domain.objects.create(tenant=customer, domain=name)
    with customer:
        auth.get_user_model().objects.create(pk=1)
    return customer


def setUpModule():
    with connection.schema_editor() as editor:
        editor.create_model(Customer)
        editor.create_model(Domain)
    call_command("migrate_schemas", shared=True, verbosity=0)
    for name in ("public", "acme", "globex"):
        create_customer(name)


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

    def test_new_customer_inherits_no_session_with_the_name_of_a_schema(self):
        customer = create_customer("initech")
        key = login("initech")
        customer.delete(force_drop=True)
        create_customer("initech")
        self.assertIsNone(plan("initech", key))

    def test_public_tenant_is_a_site(self):
        key = login("public")
        self.assertEqual([plan("acme", key), plan("public", key, "/signup")], [None, "public"])

    def test_worker_must_select_a_tenant(self):
        key = login("acme")
        connection.set_schema_to_public()  # as in a new process
        for context in (contextlib.nullcontext(), schema_context("acme")):
            with context:
                self.assertRaisesRegex(ImproperlyConfigured, "SITE", klatch.django.logout_everywhere, 1)
        with tenant_context(Customer.objects.get(schema_name="acme")):
            klatch.django.logout_everywhere(1)
        self.assertIsNone(plan("acme", key))

    def test_import_refuses_a_shared_table(self):
        with transaction.atomic(), connection.cursor() as cursor:
            for customer in Customer.objects.exclude(schema_name="public"):
                cursor.execute(f"DROP TABLE {customer.schema_name}.django_session")
                with customer:
                    self.assertRaisesRegex(CommandError, "TENANT_APPS", call_command, "klatch_import_sessions")
            with Customer.objects.get(schema_name="public"):
                self.assertRaisesRegex(CommandError, "TENANT_APPS", call_command, "klatch_import_sessions")
            transaction.set_rollback(True)

    def test_import_copies_each_schema(self):
        with database_engine:
            keys = {host: login(host) for host in ("acme", "globex")}
        with contextlib.redirect_stdout(io.StringIO()):
            call_command("all_tenants_command", "klatch_import_sessions")
        self.assertEqual([plan(*item) for item in keys.items()], ["acme", "globex"])
        self.assertIsNone(plan("globex", keys["acme"]))

    def test_check_and_import_fail_without_the_setting(self):
        call_command("check", stdout=io.StringIO())
        with override_settings(KLATCH={"APPLICATION": "test"}):
            self.assertRaisesRegex(SystemCheckError, "klatch.E002", call_command, "check")
            self.assertRaisesRegex(ImproperlyConfigured, "SITE", klatch.django.import_sessions)

    def test_server_and_worker_fail_without_the_setting_unless_silenced(self):
        for start in (get_wsgi_application, lambda: klatch.django.SessionStore().create()):
            with override_settings(KLATCH={"APPLICATION": "test"}):
                self.assertRaisesRegex(ImproperlyConfigured, "klatch.E002", start)
            with override_settings(KLATCH={"APPLICATION": "test"}, SILENCED_SYSTEM_CHECKS=["klatch.E002"]):
                start()


unittest.main()
