import hmac
import os
import socket
from pathlib import Path

from django.core.exceptions import ImproperlyConfigured

# KLATCH_NODES, KLATCH_TOKEN_FILE and KLATCH_CA in the environment name the cluster.
SESSION_ENGINE = "klatch.django"
KLATCH = {
    "APPLICATION": "shop",
    "USER": lambda session: session.get("user"),  # not needed with django.contrib.auth
}
CACHES = {"default": {"BACKEND": "klatch.django.KlatchCache", "LOCATION": "shop"}}
MIDDLEWARE = [
    "shop.response_headers",
    "klatch.django.SessionMiddleware",
    "django.middleware.csrf.CsrfViewMiddleware",
    "django.middleware.clickjacking.XFrameOptionsMiddleware",
]

# All servers must sign with the same key. Without one of its own, the shop derives it from its token.
if secret := os.environ.get("SHOP_SECRET"):
    SECRET_KEY = secret
elif token_file := os.environ.get("KLATCH_TOKEN_FILE"):
    SECRET_KEY = hmac.new(Path(token_file).read_bytes().strip(), b"shop", "sha256").hexdigest()
else:
    raise ImproperlyConfigured("Set SHOP_SECRET to a long random string.")

SHOP_SERVER = os.environ.get("SHOP_SERVER") or socket.gethostname()
ALLOWED_HOSTS = ["*"]  # the shop builds no URL from the Host header
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")  # the load balancer sets it
ROOT_URLCONF = "shop"
TIME_ZONE = "UTC"
TEMPLATES = [
    {"BACKEND": "django.template.backends.django.DjangoTemplates", "DIRS": [Path(__file__).parent / "templates"]},
]
LOGGING = {
    "version": 1,
    "disable_existing_loggers": False,
    "handlers": {"console": {"class": "logging.StreamHandler"}},
    "root": {"handlers": ["console"], "level": "INFO"},
}
