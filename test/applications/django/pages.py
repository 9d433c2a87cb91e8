"""The application of the caches' benchmarks, for Django. ../pages.go describes its routes and its environment."""

import json
import os
from functools import lru_cache
from urllib.parse import urlencode

from django.conf import settings
from django.contrib.auth import SESSION_KEY
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, JsonResponse
from django.urls import path
from routes import SECRET_KEY, opener, random_text

BACKENDS = {
    "klatch": {"BACKEND": "klatch.django.KlatchCache", "LOCATION": "pages"},
    "redis": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": os.environ.get("REDIS_URL")},
    # It unpickles each value, which is the least that a cache must do if each caller gets its own object.
    "decode": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache", "OPTIONS": {"MAX_ENTRIES": 10**6}},
}
SESSIONS_IN_CACHE = {
    "SESSION_ENGINE": "django.contrib.sessions.backends.cache",
    "MIDDLEWARE": ["django.contrib.sessions.middleware.SessionMiddleware"],
}
SESSIONS = {
    None: {},
    "klatch": {
        "SESSION_ENGINE": "klatch.django",
        "MIDDLEWARE": ["klatch.django.SessionMiddleware"],
        "KLATCH": {"APPLICATION": "pages"},
    },
    "redis": SESSIONS_IN_CACHE,
    "memory": SESSIONS_IN_CACHE,
}

settings.configure(
    SECRET_KEY=SECRET_KEY,
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    LOGGING_CONFIG=None,
    CACHES={"default": BACKENDS[os.environ["CACHE"]] | {"TIMEOUT": 3600}},
    **SESSIONS[os.environ.get("SESSIONS")],
)
wsgi = get_wsgi_application()


def page(request):
    query = request.GET.dict()
    if request.method == "DELETE":
        if "key" in query:
            cache.delete(query["key"])
        else:
            cache.clear()
        return HttpResponse()

    def load(missing):
        with opener.open(f"{os.environ['CATALOG']}?{urlencode(query | {'keys': ','.join(missing)})}") as response:
            return json.load(response)

    def load_and_put(key):
        value = load([key])[key]
        cache.set(key, value)
        return value

    keys = query["keys"].split(",")
    if "many" in query:
        values = cache.get_many(keys)
        if missing := [key for key in keys if key not in values]:
            loaded = load(missing)
            cache.set_many(loaded)
            values |= loaded
    elif "put" in query:
        values = {key: cache.get(key) or load_and_put(key) for key in keys}
    else:
        values = {key: cache.get_or_set(key, lambda key=key: load([key])[key]) for key in keys}
    if "invalidate" in query:
        cache.delete(query["invalidate"])
    return JsonResponse([values[key]["version"] for key in keys], safe=False)


text_of_size = lru_cache(random_text)


def call_for_one(op, key, value):
    match op:
        case "get":
            return int(cache.get(key) is not None)
        case "load":
            loads = []
            cache.get_or_set(key, lambda: loads.append(key) or value)
            return len(loads)
        case "set":
            cache.set(key, value)
        case "delete" | "invalidate":
            cache.delete(key)
    return 0


def call_for_many(op, keys, value):
    match op:
        case "get":
            return len(cache.get_many(keys))
        case "load":
            found = cache.get_many(keys)
            if missing := {key: value for key in keys if key not in found}:
                cache.set_many(missing)
            return len(missing)
        case "set":
            cache.set_many(dict.fromkeys(keys, value))
        case "delete" | "invalidate":
            cache.delete_many(keys)
    return 0


def call(request):
    query = request.GET
    op, value = query["op"], text_of_size(int(query["size"]))
    keys = [f"{query['prefix']}{i}" for i in range(int(query["count"]))]
    if op == "zero":
        result = call_for_many("set", keys, 0)
    elif op == "incr":
        result = [cache.incr(key) for key in keys][-1]
    elif len(keys) == 1:
        result = call_for_one(op, keys[0], value)
    else:
        result = call_for_many(op, keys, value)
    return JsonResponse(result, safe=False)


def use_session(request):
    session = request.session
    if request.method == "POST":
        session.update({f"a{i}": random_text(100) for i in range(20)} | {"counter": 0})
    elif request.method == "PUT":
        session["counter"] += 1
    return session["counter"]


def session_page(request):
    use_session(request)
    return page(request)


def user(request):
    if request.method == "DELETE":
        request.session.flush()
    else:  # what auth.login does to the session
        request.session.cycle_key()
        request.session[SESSION_KEY] = request.GET["name"]
    return HttpResponse()


urlpatterns = [
    path("page", page),
    path("session/page", session_page),
    path("call", call),
    path("session", lambda request: JsonResponse(use_session(request), safe=False)),
    path("user", user),
    path("readyz", lambda request: HttpResponse()),
]
