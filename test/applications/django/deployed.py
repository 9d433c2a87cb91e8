"""The Django application of the tests in test/run. It has no settings for the nodes, which klatch run provides.

Serve deployed:wsgi. With DATABASE_URL, "python deployed.py migrate" creates Django's own tables there.
"""

import os
import time
from urllib.parse import unquote, urlsplit

from django.conf import settings
from django.core.cache import cache
from django.core.management import execute_from_command_line
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.urls import path

database = urlsplit(os.environ.get("DATABASE_URL", ""))
connection = {
    "ENGINE": "django.db.backends.postgresql",
    "HOST": database.hostname,
    "USER": database.username,
    "PASSWORD": unquote(database.password or ""),
    "NAME": database.path.lstrip("/"),
}
settings.configure(
    SECRET_KEY="secret",
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"],
    DATABASES={"default": connection} if database.hostname else {},
    MIDDLEWARE=["klatch.django.SessionMiddleware"],
    SESSION_ENGINE="klatch.django",
    KLATCH={"APPLICATION": "shop"},
    CACHES={"default": {"BACKEND": "klatch.django.KlatchCache", "LOCATION": "shop", "TIMEOUT": 3600}},
    LOGGING={"version": 1, "handlers": {"log": {"class": "logging.StreamHandler"}}, "root": {"handlers": ["log"]}},
)


def step(request: HttpRequest, visitor: str) -> HttpResponse:
    """Count in the session and in the cache, leave a note, and try to take a lock that nobody releases."""
    request.session["visits"] = request.session.get("visits", 0) + 1
    began = time.monotonic()
    cache.add(f"count:{visitor}", 0)
    count = cache.incr(f"count:{visitor}")
    cache.set(f"note:{visitor}:{count}", count)
    locked = cache.add(f"lock:{visitor}", True)
    seconds = time.monotonic() - began
    return JsonResponse({"visits": request.session["visits"], "count": count, "locked": locked, "seconds": seconds})


def visit(request: HttpRequest) -> HttpResponse:
    request.session["visits"] = request.session.get("visits", 0) + 1
    return JsonResponse(request.session["visits"], safe=False)


def notes(request: HttpRequest, visitor: str, last: int) -> HttpResponse:
    found = cache.get_many([f"note:{visitor}:{count}" for count in range(1, last + 1)])
    return JsonResponse(list(found.values()), safe=False)


urlpatterns = [
    path("step/<visitor>", step),
    path("visit", visit),
    path("notes/<visitor>/<int:last>", notes),
    path("about", lambda request: JsonResponse("shop", safe=False)),
]
wsgi = get_wsgi_application()

if __name__ == "__main__":
    execute_from_command_line()
