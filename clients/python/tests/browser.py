"""A browser whose requests bring their own view. A view that sends another request overlaps it, without any sleep."""

import contextlib
from unittest import mock

from django.contrib import auth
from django.contrib.auth.models import User
from django.http import HttpResponse
from django.test import Client
from django.urls import re_path

from klatch.client import client
from klatch.django import KlatchError
from klatch.django.conf import get_client

auth.user_logged_in.disconnect(dispatch_uid="update_last_login")  # most tests do not save their users


def run_steps(request, **kwargs):
    for step in request.META["steps"]:
        step(request)
    return HttpResponse()


def handler400(request, exception):
    return HttpResponse("our page for 400", status=400)


def handler500(request):
    if request.path == "/personal":
        load(request)
    return HttpResponse("our page for 500", status=500)


urlpatterns = [re_path("", run_steps)]


class Browser(Client):
    def __init__(self, **attributes):
        super().__init__()
        self.visit(put(**attributes))

    def visit(self, *steps, path="/", want=200, method="GET"):
        response = self.generic(method, path, steps=steps)
        assert response.status_code == want, f"got {response.status_code} {response.content}, want {want}"
        return response

    def submit(self, *steps, **options):
        return self.visit(*steps, method="POST", **options)

    def meanwhile(self, *steps, **options):
        return lambda request: self.visit(*steps, **options)

    def meanwhile_locked(self, *steps):
        """Return a step that sends a page whose changes are protected."""
        return lambda request: self.visit(*steps, path="/locked")

    def read(self):
        """Return the application's attributes."""
        session = self.visit(load).wsgi_request.session
        return {key: value for key, value in session.items() if not key.startswith("_")}

    def state(self):
        return self.visit(load).wsgi_request.session.remote.state or {}

    def copy(self):
        other = Browser()
        other.cookies.load({name: cookie.value for name, cookie in self.cookies.items()})
        return other

    @property
    def key(self):
        return self.cookies["sessionid"].value


def call(method, *args):
    return lambda request: getattr(request.session, method)(*args)


load = call("get", "unused")


def put(**attributes):
    return call("update", attributes)


def login(pk):
    return lambda request: auth.login(request, User(pk=pk))


def crash(request):
    raise ZeroDivisionError


def is_locked(key):
    try:
        get_client().call("POST /v1/session/lock", key, {"Klatch-Session": key}, {}, wait=0)
    except KlatchError as error:
        if error.code != "session-locked":
            raise
        return True
    return False


@contextlib.contextmanager
def recorded_calls():
    """Yield a list of the route, headers and body of each call."""
    calls = []
    original = client.Client.call

    def record(self, route, key, headers, body=None, *args, **kwargs):
        calls.append((route, headers, body))
        return original(self, route, key, headers, body, *args, **kwargs)

    with mock.patch.object(client.Client, "call", record):
        yield calls
