"""Generated requests, one at a time beside the stock stores, and overlapping beside all their serial orders."""

import copy
import itertools
import os
import random
import uuid
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest import TestCase

import cachelib
import flask_session
from markupsafe import Markup
from starlette.middleware.sessions import SessionMiddleware

from .. import SEQUENCES
from .sites import ASGISite, Browser, FlaskSite, put, unique

FIRST = int(os.environ.get("SEED") or 0)
KEYS = ["a", "a", "b", "b", "user", "$signature", "", "é\n", "k" * 300]
VALUES = [
    0,
    1,
    True,
    False,
    None,
    1.0,
    2**70,
    float("inf"),
    "",
    "<é\0>",
    "\ud800",
    [],
    [1],
    {"$item": 1},
    {"a": [None]},
]
TAGGED = [(1, 2), b"\xff", Markup("<b>"), uuid.UUID(int=1), datetime(2020, 1, 1, tzinfo=UTC), {" t": 1}]


def append(session, key, value):
    if isinstance(session.get(key), list):
        session[key].append(value)


def items(session, *_):
    return sorted(item for item in session.items() if item[0] != "_permanent")  # Flask-Session's clear() adds it


OPERATIONS = {
    "assign": lambda session, key, value: session.__setitem__(key, value),
    "update": lambda session, key, value: session.update({key: value}),
    "setdefault": lambda session, key, value: session.setdefault(key, value),
    "list": lambda session, key, value: session.setdefault("a", []),
    "append": append,
    "get": lambda session, key, value: session.get(key, value),
    "index": lambda session, key, value: session[key],
    "in": lambda session, key, value: key in session,
    "pop": lambda session, key, value: session.pop(key, value),
    "del": lambda session, key, value: session.__delitem__(key),
    "clear": lambda session, key, value: session.clear(),
    "items": items,
}


def step_for(name, key, value):
    def step(web):
        try:
            return repr(OPERATIONS[name](web.session, key, copy.deepcopy(value)))
        except KeyError:
            return "KeyError"

    return step


class DifferentialTests(TestCase):
    def compare(self, sites, values, last=()):
        for seed in range(FIRST, FIRST + SEQUENCES):
            draw = random.Random(seed)
            users = [unique(), unique(), None]
            browsers = [Browser(site) for site in sites]
            for _ in range(8):
                keys = draw.choices(KEYS, k=draw.randint(1, 4))
                script = [("items", None, None)] * draw.randint(0, 1)
                script += [
                    (draw.choice([*OPERATIONS]), key, draw.choice(users if key == "user" else values)) for key in keys
                ]
                steps = [*itertools.starmap(step_for, script), *last]
                path = draw.choice(["/page", "/locked"])
                want, *others = (browser.visit(*steps, path=path) for browser in browsers)
                for got in others:
                    self.assertEqual((got.status_code, got.results), (200, want.results), f"SEED={seed}: {script}")

    def test_flask_session(self):
        for refresh in (True, False):
            config = {
                "SESSION_TYPE": "cachelib",
                "SESSION_CACHELIB": cachelib.SimpleCache(),
                "SESSION_REFRESH_EACH_REQUEST": refresh,
            }
            self.compare([FlaskSite(flask_session.Session, config=config), FlaskSite(config=config)], VALUES + TAGGED)

    def test_flasks_cookies(self):
        sites = [FlaskSite(lambda app: None), FlaskSite(), FlaskSite(in_memory=True)]
        self.compare(sites, VALUES + TAGGED + [{1: 2}], [put(_permanent=True)])

    def test_starlette(self):
        self.compare([ASGISite(SessionMiddleware), ASGISite()], VALUES + [(1, 2), {1: 2}])

    def test_cookie_settings(self):
        cookie = {"NAME": "id", "DOMAIN": "site.test", "PATH": "/page", "SECURE": True, "SAMESITE": "Strict"}
        config = {f"SESSION_COOKIE_{name}": value for name, value in cookie.items()}
        options = {"session_cookie": "id", "domain": "site.test", "path": "/page", "https_only": True, "max_age": None}
        pairs = [(FlaskSite(lambda app: None, config=each), FlaskSite(config=each)) for each in ({}, config)]
        pairs += [(ASGISite(SessionMiddleware, **each), ASGISite(**each)) for each in ({}, options)]
        for pair, permanent in itertools.product(pairs, (True, False)):
            browsers = [Browser(site) for site in pair]
            for step in (put(_permanent=permanent, a=1), step_for("clear", None, None)):
                want, got = (attributes_of(browser.visit(step)) for browser in browsers)
                [(name, attributes)] = want.items()
                self.assertEqual(got, {name: attributes, f"{name}.v": attributes})


def attributes_of(response):
    return {name: {**cookie, "expires": bool(cookie["expires"])} for name, cookie in response.set_cookies.items()}


def program(draw, tag):
    """Return a step whose writes depend on all that it has read."""
    script = [(draw.choice(["get", "get", "pop", "bool", "len", "put", "put"]), draw.choice("abc")) for _ in range(3)]

    def step(web):
        session = web.session
        seen = [tag]
        for name, key in script:
            if name == "put":
                session[key] = repr(seen)
            elif name in ("get", "pop"):
                seen.append(getattr(session, name)(key, None))
            else:
                seen.append(bool(session) if name == "bool" else len(session))

    return step


class OverlapTests(TestCase):
    def test_stored_session_is_that_of_a_serial_order(self):
        for site, seed in itertools.product((FlaskSite(), ASGISite()), range(FIRST, FIRST + SEQUENCES)):
            draw = random.Random(seed)
            steps = [program(draw, tag) for tag in range(3)]
            possible = []
            for order in itertools.chain(*(itertools.permutations(steps, size) for size in (1, 2, 3))):
                web = SimpleNamespace(session={"a": 0})
                for step in order:
                    step(web)
                possible.append(web.session)
            browser = Browser(site)
            browser.visit(put(a=0))
            response = browser.visit(steps[0], browser.meanwhile(steps[1]), browser.meanwhile(steps[2]))
            self.assertIn(response.status_code, (200, 409), f"SEED={seed}")
            self.assertIn(browser.data(), possible, f"SEED={seed}")
