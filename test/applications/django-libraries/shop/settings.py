"""A project with many libraries on its default cache. servers.py sets the environment."""

import json
import os
from pathlib import Path

DIRECTORY = Path(os.environ["DIRECTORY"])
CACHES = json.loads(os.environ["CACHES"])
KLATCH = {"APPLICATION": "shop"}

SECRET_KEY = "only for tests"
ALLOWED_HOSTS = ["*"]
DATA_UPLOAD_MAX_MEMORY_SIZE = None
ROOT_URLCONF = "shop.views"
SESSION_ENGINE = "klatch.django"  # also beside Redis, whose credit is spent under the same lock
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
DATABASES = {
    "default": {
        "ENGINE": "django.db.backends.sqlite3",
        "NAME": DIRECTORY / "shop.db",
        "ATOMIC_REQUESTS": bool(os.environ.get("ATOMIC_REQUESTS")),
    }
}
INSTALLED_APPS = [
    *(f"django.contrib.{name}" for name in ("auth", "contenttypes", "sessions", "staticfiles")),
    *("allauth", "allauth.account", "axes", "cachalot", "compressor", "constance", "django_select2", "solo"),
    *("sorl.thumbnail", "taggit", "waffle", "wagtail", "wagtail.images", "wagtail.search", "klatch.django", "shop"),
]
MIGRATION_MODULES = {app.rpartition(".")[2]: None for app in INSTALLED_APPS}  # they would take half a minute
MIGRATION_MODULES |= dict.fromkeys(["wagtailcore", "wagtailimages", "wagtailsearch"])
MIDDLEWARE = [
    "klatch.django.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "allauth.account.middleware.AccountMiddleware",
]
AUTHENTICATION_BACKENDS = ["allauth.account.auth_backends.AuthenticationBackend"]
TEMPLATES = [{"BACKEND": "django.template.backends.django.DjangoTemplates", "APP_DIRS": True}]
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"all": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["all"]},
}
MEDIA_ROOT = DIRECTORY / "media"
STATIC_ROOT = DIRECTORY / "static"
STATIC_URL = "/static/"
STATICFILES_FINDERS = ["compressor.finders.CompressorFinder"]

AXES_HANDLER = "axes.handlers.cache.AxesCacheHandler"
AXES_LOCKOUT_PARAMETERS = ["username"]
CACHALOT_ONLY_CACHABLE_TABLES = ["auth_group"]
CONSTANCE_BACKEND = "constance.backends.database.DatabaseBackend"
CONSTANCE_CONFIG = {"BANNER": ("default", "")}
CONSTANCE_DATABASE_CACHE_BACKEND = "default"
SOLO_CACHE = "default"
