"""Django's own tests of cache backends, and of the middleware on top, from its source distribution.

They wait for many values to expire, so only "make test-django-cache" runs them.
"""

from django.conf import settings
from django.core.cache import caches
from django.core.signals import request_finished, request_started
from django.db import connection
from django.test import TestCase, TransactionTestCase, override_settings

from klatch.django import KlatchCache

BACKEND = "klatch.django.KlatchCache"

# Django's three tests of culling do not apply either, and skip themselves without these aliases. MAX_BYTES limits the
# cache, and not a number of entries.
CULLING_ALIASES = {"cull", "zero_cull"}

override_settings(
    INSTALLED_APPS=[*settings.INSTALLED_APPS, "cache"],
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates"}],
    LANGUAGE_CODE="en",
    USE_TZ=False,
).enable()

from cache import models, tests  # noqa: E402 (its model needs the application)

with connection.schema_editor() as editor:
    editor.create_model(models.Poll)


class BackendTests(tests.BaseCacheTests):
    options = {}

    def setUp(self):
        params = {"BACKEND": BACKEND, "LOCATION": "django", "OPTIONS": self.options}
        config = tests.caches_setting_for_tests(exclude=CULLING_ALIASES, **params)
        self.enterContext(override_settings(CACHES=config))


class OutsideRequestTests(BackendTests, TransactionTestCase):
    pass


class InRequestTests(BackendTests, TransactionTestCase):
    def setUp(self):
        super().setUp()
        request_started.send(None)
        self.addCleanup(request_finished.send, None)


class InTransactionTests(BackendTests, TestCase):
    pass


class InMemoryTests(BackendTests, TestCase):
    options = {"IN_MEMORY": True}


class OnKlatch:
    """Replaces LocMemCache in the tests of the middleware."""

    def setUp(self):
        config = {
            alias: params | {"BACKEND": BACKEND, "LOCATION": f"django/{alias}"}
            for alias, params in settings.CACHES.items()
        }
        self.enterContext(override_settings(CACHES=config))
        self.assertIsInstance(caches["default"], KlatchCache)
        super().setUp()


class UtilsTests(OnKlatch, tests.CacheUtils):
    pass


class HeadTests(OnKlatch, tests.CacheHEADTest):
    pass


class I18nTests(OnKlatch, tests.CacheI18nTest):
    pass


class MiddlewareTests(OnKlatch, tests.CacheMiddlewareTest):
    pass


class TemplateResponseTests(OnKlatch, tests.TestWithTemplateResponse):
    pass
