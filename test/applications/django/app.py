"""The Django application of the scenario suite and the benchmarks. Serve app:wsgi or app:asgi.

SESSIONS selects the session engine: klatch (the default), memory, redis (needs redis-py and REDIS_URL), sentinel (needs
django-redis and SENTINELS), or database (needs psycopg, DATABASE_URL and "python app.py migrate").
"""

import json
import logging
import os
import random
import time
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, build_opener

import oauth
from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib import auth
from django.contrib.sessions.backends.base import UpdateError
from django.core.asgi import get_asgi_application
from django.core.handlers.asgi import ASGIRequest
from django.core.management import execute_from_command_line
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, JsonResponse, StreamingHttpResponse
from django.urls import path, re_path


def session_settings(engine):
    middleware = "django.contrib.sessions.middleware.SessionMiddleware"
    match engine:
        case "klatch":
            middleware = "klatch_django.SessionMiddleware"
            chosen = {"SESSION_ENGINE": "klatch_django", "KLATCH": {"LOCK_PATHS": ["/locked"]}}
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
    SECRET_KEY="only for tests",
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "django.contrib.sessions"],
    AUTHENTICATION_BACKENDS=[f"{__name__}.Users"],
    LOGGING_CONFIG=None,
    **session_settings(os.environ.get("SESSIONS") or "klatch"),
)
logging.basicConfig()
logging.getLogger("klatch").setLevel(logging.INFO)
# Django itself logs every 503.
logging.getLogger("django.request").addFilter(lambda record: getattr(record, "status_code", None) != 503)
wsgi = get_wsgi_application()
asgi = get_asgi_application()
auth.user_logged_in.disconnect(dispatch_uid="update_last_login")  # there is no table of users
opener = build_opener(ProxyHandler({}))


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
    if "gate" in request.GET:
        wait_at_gate(request.GET["gate"])
    if request.GET.get("flush"):
        request.session.flush()
    auth.login(request, user)
    return HttpResponse()


def serve(request, resource):
    session, query = request.session, request.GET
    came = now()
    if "created" not in session and request.method != "POST":
        return HttpResponse(status=404)
    began = now()
    if "gate" in query:
        wait_at_gate(query["gate"])
    if "sleep" in query:
        time.sleep(int(query["sleep"]) / 1000)
    change(session, request.method, resource, query)
    if "redirect" in query:
        return HttpResponse(status=303, headers={"Location": "/app"})
    report = {"node": os.environ.get("NAME", ""), "user": request.user.username}
    if request.method != "PUT":
        report["attributes"] = len(numbered(session))
        report |= {name: session[name] for name in ("list", "object") if name in session}
    if "name" in query and query["name"] in session:
        report["value"] = str(session[query["name"]])
    report |= {"came": came, "began": began, "ended": now()}
    status = 201 if request.method == "POST" else 200
    if "stream" in query:
        generate = astream if isinstance(request, ASGIRequest) else stream
        return StreamingHttpResponse(generate(query["stream"], report), status=status, content_type="application/json")
    return JsonResponse(report, status=status)


def change(session, method, resource, query):
    match method, resource:
        case "POST", "app":
            session["created"] = int(query.get("attributes", 10))
            for i in range(session["created"]):
                session[f"a{i}"] = random_text(int(query.get("size", 100)))
        case "PUT", "app" if "add" in query:
            session[query["name"]] = int(session.get(query["name"], 0)) + int(query["add"])
        case "PUT", "app":
            name = query.get("name") or f"a{random.randrange(session['created'])}"
            session[name] = query.get("value") or random_text(max(16, len(str(session.get(name, "")))))
        case "PUT", "list":
            session.setdefault("list", []).append(query["value"])
            session.modified = True
        case "PUT", "object":
            session.setdefault("object", {})[query["name"]] = query["value"]
            session.modified = True
        case "DELETE", "app":
            session.flush()


def remote(request):
    request.session.get("unused")  # loads the session
    result = json.dumps(request.session.session_key is not None)
    while command := next_command(request.GET["id"], result):
        try:
            result = run_command(request.session, *command)
        except Exception as error:
            refused = isinstance(error, UpdateError) or getattr(error, "status", None) == 409
            result = "refused" if refused else repr(error)
    return HttpResponse("done", status=int(request.GET["status"]), headers={"Location": "/app"})


def next_command(remote_id, result):
    with opener.open(f"{os.environ['GATE']}/remote/{remote_id}", result.encode()) as response:
        return response.read().decode().split()


def run_command(session, op, name=None, value=None):
    match op:
        case "get" if name in session:
            return json.dumps(session[name])
        case "pop" if name in session:
            return json.dumps(session.pop(name))
        case "names":
            return json.dumps(list(session.keys()))
        case "values":
            return json.dumps(dict(session.items()))
        case "set":
            session[name] = json.loads(value)
        case "edit":
            session[name].clear()
            session[name].update(json.loads(value))
            session.modified = True
        case "delete":
            session.pop(name, None)
        case "clear":
            session.clear()
        case "save":
            session.save()
        case "rotate":
            session.cycle_key()
        case "login":
            session.cycle_key()
            session[auth.SESSION_KEY] = name
    return ""


def stream(gate, report):
    yield " "
    wait_at_gate(gate)
    yield json.dumps(report)


async def astream(gate, report):
    yield " "
    await sync_to_async(wait_at_gate)(gate)
    yield json.dumps(report)


def wait_at_gate(gate):
    with opener.open(f"{os.environ['GATE']}/{gate}") as response:
        response.read()


def numbered(session):
    return [name for name, _ in session.items() if name.startswith("a") and name[1:].isdigit()]


def random_text(size):
    return random.randbytes(size // 2 + 1).hex()[:size]


def now():
    return time.time_ns() // 1000


urlpatterns = [
    re_path(r"^(?:locked/)?(app|list|object)$", serve),
    path("login", login),
    path("logout", logout),
    path("style.css", lambda request: HttpResponse()),
    path("renew", renew),
    path("remote", remote),
    path("tokens", oauth.expire_tokens),
    re_path(r"^(?:locked/)?api$", oauth.stamp(oauth.call_api)),
    path("readyz", lambda request: HttpResponse()),
]

if __name__ == "__main__":
    execute_from_command_line()
