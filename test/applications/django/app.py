"""The Django application of the scenario suite and the benchmarks. Serve app:wsgi or app:asgi.

SESSIONS selects the session engine: klatch (the default), memory, redis (needs redis-py and REDIS_URL), sentinel (needs
django-redis and SENTINELS), or database (needs psycopg, DATABASE_URL and "python app.py migrate").
"""

import ast
import json
import logging
import os
from urllib.parse import urlsplit

import oauth
import routes
from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib import auth
from django.contrib.sessions.backends.base import UpdateError
from django.core.asgi import get_asgi_application
from django.core.handlers.asgi import ASGIRequest
from django.core.management import execute_from_command_line
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, JsonResponse, StreamingHttpResponse
from django.urls import include, path, re_path
from oauth import expiring, refresh


def session_settings(engine):
    middleware = "django.contrib.sessions.middleware.SessionMiddleware"
    match engine:
        case "klatch":
            middleware = "klatch.django.SessionMiddleware"
            options = {"APPLICATION": routes.APPLICATION, "LOCK_PATHS": ["/locked"]}
            options |= ast.literal_eval("{" + os.environ.get("ADVICE", "") + "}")
            chosen = {"SESSION_ENGINE": "klatch.django", "KLATCH": options}
        case "memory":  # the default cache is LocMemCache
            chosen = {"SESSION_ENGINE": "django.contrib.sessions.backends.cache"}
        case "redis":
            cache = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": os.environ["REDIS_URL"]}
            chosen = {"SESSION_ENGINE": "django.contrib.sessions.backends.cache", "CACHES": {"default": cache}}
        case "sentinel":  # which Django's own backend does not support
            # The default client reads from the primary. SentinelClient would read from replicas, which can lag.
            options = {
                "CONNECTION_FACTORY": "django_redis.pool.SentinelConnectionFactory",
                "SENTINELS": [address.split(":") for address in os.environ["SENTINELS"].split(",")],
            }
            cache = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": "redis://sessions/0", "OPTIONS": options}
            chosen = {"SESSION_ENGINE": "django.contrib.sessions.backends.cache", "CACHES": {"default": cache}}
        case "database":
            url = urlsplit(os.environ["DATABASE_URL"])
            database = {
                "ENGINE": "django.db.backends.postgresql",
                "HOST": url.hostname,
                "PORT": url.port,
                "USER": url.username,
                "PASSWORD": url.password,
                "NAME": url.path.lstrip("/"),
                "CONN_MAX_AGE": None,
            }
            chosen = {"DATABASES": {"default": database}}
        case _:
            raise ValueError(f"SESSIONS={engine}: use klatch, memory, redis, sentinel or database")
    return chosen | {"MIDDLEWARE": [middleware, "django.contrib.auth.middleware.AuthenticationMiddleware"]}


settings.configure(
    SECRET_KEY=routes.SECRET_KEY,
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions"],
    AUTHENTICATION_BACKENDS=[f"{__name__}.Users"],
    LOGGING_CONFIG=None,
    **session_settings(routes.SESSIONS),
)
for name in routes.CACHES:
    settings.CACHES[name] = {"BACKEND": "klatch.django.KlatchCache", "LOCATION": f"test/{name}", "TIMEOUT": 600}
# Django itself logs every 503.
logging.getLogger("django.request").addFilter(lambda record: getattr(record, "status_code", None) != 503)
if "OTEL_EXPORTER_OTLP_ENDPOINT" in os.environ:
    from opentelemetry.instrumentation.django import DjangoInstrumentor

    DjangoInstrumentor().instrument()
wsgi = get_wsgi_application()
asgi = get_asgi_application()
auth.user_logged_in.disconnect(dispatch_uid="update_last_login")  # there is no table of users


class Users:
    """An authentication backend in which every number is a user."""

    def authenticate(self, request, username, password):
        return self.get_user(int(username)) if username.isdigit() and password == "secret" else None

    def get_user(self, pk):
        return auth.get_user_model()(pk=pk, username=str(pk))


def login(request):
    user = auth.authenticate(request, username=request.POST["username"], password=request.POST["password"])
    if user is None:
        return HttpResponse(status=401)
    auth.login(request, user)
    return HttpResponse()


def logout(request):
    auth.logout(request)
    return HttpResponse()


def renew(request):
    user = auth.get_user(request)
    routes.pause(request.GET)
    if request.GET.get("flush"):
        request.session.flush()
    auth.login(request, user)
    return HttpResponse()


def serve(request, resource):
    session, query = request.session, request.GET
    status, report = routes.serve(
        session, request.method, resource, query, lambda: request.user.username, session.flush
    )
    if report is None:
        return HttpResponse(status=status, headers={"Location": "/app"})
    if "stream" in query:
        generate = astream if isinstance(request, ASGIRequest) else routes.stream
        return StreamingHttpResponse(generate(query["stream"], report), status=status, content_type="application/json")
    return JsonResponse(report, status=status)


async def astream(gate, report):
    yield " "
    await sync_to_async(routes.wait_at_gate)(gate)
    yield json.dumps(report)


def remote(request):
    session = request.session

    def bind(user):
        session[auth.SESSION_KEY] = user

    session.get("unused")  # loads the session
    commands = {
        "save": session.save,
        "lock": lambda: session.lock(),  # which the stock engines lack
        "user": lambda: session.get(auth.SESSION_KEY),
        "rotate": session.cycle_key,
        "bind": bind,
        "logout": lambda: session.pop(auth.SESSION_KEY, None),
        "destroy": session.flush,
    }
    routes.remote(session, request.GET["id"], session.session_key is not None, commands, UpdateError)
    return HttpResponse("done", status=int(request.GET["status"]), headers={"Location": "/app"})


def call_api(request):
    return HttpResponse(oauth.serve(request.session, request.GET, lambda: access_token(request.session)))


def access_token(session):
    if expiring(session["tokens"]):
        with session.lock():
            if expiring(session["tokens"]):  # another request may have refreshed them
                session["tokens"] = refresh(session["tokens"]["refresh_token"])
    return session["tokens"]["access_token"]


urlpatterns = [
    re_path(r"^(?:locked/)?(app|list|object)$", serve),
    path("login", login),
    path("logout", logout),
    path("style.css", lambda request: HttpResponse()),
    path("renew", renew),
    re_path(r"^remote/(?:add|pay)$", remote),
    re_path(r"^(?:locked/)?remote(?:/.+)?$", remote),
    path("tokens", lambda request: HttpResponse(oauth.expire_tokens(request.session, request.GET))),
    re_path(r"^(?:locked/)?api$", call_api),
    path("cache/", include("cache_routes")),
    path("readyz", lambda request: HttpResponse()),
]

if __name__ == "__main__":
    execute_from_command_line()
