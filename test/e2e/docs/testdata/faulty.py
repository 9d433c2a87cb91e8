"""A Django site with a hand-made login, and the fault that FAULT names."""

import os
from wsgiref.simple_server import make_server

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

FAULT = os.environ["FAULT"]
logins = {}

settings.configure(
    SECRET_KEY="secret",
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["klatch.django.SessionMiddleware"],
    SESSION_ENGINE="django.contrib.sessions.backends.cache" if FAULT == "overridden" else "klatch.django",
    KLATCH={"APPLICATION": "shop"} | ({} if FAULT == "unknown-user" else {"USER": lambda data: data.get("account")}),
)


def login(request):
    request.session.cycle_key()
    request.session["account"] = "ann"
    logins[request.session.session_key] = "ann"
    response = HttpResponse()
    if FAULT == "remember-me":
        response.set_cookie("remember", "ann")
    return response


def home(request):
    if FAULT == "static-map":
        return HttpResponse(logins.get(request.session.session_key))
    return HttpResponse(request.session.get("account") or request.COOKIES.get("remember"))


urlpatterns = [path("login", login), path("", home)]
make_server("127.0.0.1", int(os.environ["PORT"]), get_wsgi_application()).serve_forever()
