"""An application of each framework, whose view runs a test's function. A request inside that function overlaps it."""

import asyncio
import contextvars
import functools
import re
import textwrap
import uuid
from http.cookies import SimpleCookie
from pathlib import Path
from types import SimpleNamespace

import anyio.from_thread
import cachelib
import fastapi
import flask
import flask_login
import flask_session
import httpx

import klatch.asgi
import klatch.flask

from .. import NODE

DEVICE_FUNCTIONS = ("sessions_of", "logout_session", "logout_others", "logout_everywhere")
HANDLERS = {}


class FlaskSite:
    def __init__(self, extension=klatch.flask.Klatch, secret_key="test", max_age=86400, config=(), **options):
        self.app = app = flask.Flask(__name__)
        app.logger.disabled = True
        options = {"application": "test", "nodes": [NODE], "user": "user", "lock_paths": ["/locked"]} | options
        app.config.update({f"KLATCH_{name.upper()}": value for name, value in options.items()})
        app.config.update(config, SECRET_KEY=secret_key, PERMANENT_SESSION_LIFETIME=max_age)
        flask_login.LoginManager(app).user_loader(lambda name: None)
        extension(app)

        @app.route("/page", methods=["GET", "POST"])
        @app.route("/locked", methods=["GET", "POST"])
        def view():
            functions = {name: getattr(klatch.flask, name) for name in (*DEVICE_FUNCTIONS, "lock", "rotate")}
            HANDLERS[flask.request.headers["handler"]](SimpleNamespace(session=flask.session, **functions))
            return "done", {"X-View": "1"}

    def send(self, method, path, headers):
        with httpx.Client(transport=httpx.WSGITransport(self.app)) as client:
            return client.request(method, f"http://site.test{path}", headers=headers)


def flask_cookies(**config):
    """Return a site on Flask's signed cookies, and one on klatch with the same settings."""
    return FlaskSite(lambda app: None, config=config), FlaskSite(config=config)


def flask_sessions(**config):
    """Like flask_cookies, for Flask-Session."""
    config |= {"SESSION_TYPE": "cachelib", "SESSION_CACHELIB": cachelib.SimpleCache()}
    config.setdefault("SESSION_PERMANENT", True)  # Flask-Session's default
    return FlaskSite(flask_session.Session, config=config), FlaskSite(config=config)


class ASGISite:
    def __init__(self, middleware=klatch.asgi.SessionMiddleware, secret_key="test", max_age=86400, **options):
        self.app = app = fastapi.FastAPI()
        if middleware is klatch.asgi.SessionMiddleware:
            options = {"application": "test", "nodes": [NODE], "user": "user", "lock_paths": ["/locked"]} | options
        app.add_middleware(middleware, secret_key=secret_key, max_age=max_age, **options)

        @app.api_route("/page", methods=["GET", "POST"])
        @app.api_route("/locked", methods=["GET", "POST"])
        def view(request: fastapi.Request):
            web = SimpleNamespace(session=request.session)
            web.lock = lambda: klatch.asgi.lock(request)
            web.rotate = lambda: klatch.asgi.rotate(request)
            for name in DEVICE_FUNCTIONS:
                setattr(web, name, functools.partial(anyio.from_thread.run, getattr(klatch.asgi, name), request))
            HANDLERS[request.headers["handler"]](web)
            return fastapi.Response("done", headers={"X-View": "1"})

    def send(self, method, path, headers):
        return asyncio.run(self.asend(method, path, headers))

    async def asend(self, method, path, headers):
        async with httpx.AsyncClient(transport=httpx.ASGITransport(self.app, raise_app_exceptions=False)) as client:
            return await client.request(method, f"http://site.test{path}", headers=headers)


class Browser:
    def __init__(self, site, cookies=()):
        self.site = site
        self.cookies = dict(cookies)

    @property
    def headers(self):
        return {"Cookie": "; ".join(f"{name}={value}" for name, value in self.cookies.items())}

    def copy(self):
        return Browser(self.site, self.cookies)

    def visit(self, *steps, path="/page", method="POST"):
        """Run the steps in one request. The response has their results, and its cookies as set_cookies."""
        results = []
        name = unique()
        HANDLERS[name] = lambda web: results.extend(step(web) for step in steps)
        response = contextvars.Context().run(self.site.send, method, path, self.headers | {"handler": name})
        del HANDLERS[name]
        response.results = results
        response.set_cookies = SimpleCookie()
        for header in response.headers.get_list("Set-Cookie"):
            response.set_cookies.load(header)
        for name, cookie in response.set_cookies.items():
            self.cookies[name] = cookie.value
            if "1970" in cookie["expires"]:
                del self.cookies[name]
        return response

    def meanwhile(self, *steps, **options):
        """Return a step that sends another request."""
        return lambda web: self.visit(*steps, **options).raise_for_status()

    def data(self):
        return self.visit(lambda web: dict(web.session)).results[0]


def unique():
    return uuid.uuid4().hex


def put(**items):
    return lambda web: web.session.update(items)


def get(key):
    return lambda web: web.session.get(key)


def pop(key):
    return lambda web: web.session.pop(key, None)


def clear(web):
    web.session.clear()


def rotate(web):
    web.rotate()


def increment(web):
    web.session["n"] = web.session.get("n", 0) + 1


def halve(web):
    """Change the cart in place, for display."""
    [line] = web.session["cart"]
    line["price"] /= 2
    return line["price"]


def locked(*steps):
    def run(web):
        with web.lock():
            return [step(web) for step in steps]

    return run


def recipe(guide, heading):
    """Return the first code under a heading of a guide."""
    text = (Path(__file__).parents[4] / f"docs/frameworks/{guide}.md").read_text("utf-8")
    return textwrap.dedent(re.search(rf"# {heading}\n.+?```python\n(.+?)```", text, re.DOTALL)[1])


def run_recipe(guide, heading, **names):
    exec(recipe(guide, heading), names)
    return SimpleNamespace(**names)
