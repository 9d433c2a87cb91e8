"""Caches with a Flask application's settings."""

import functools
from collections.abc import Callable

from flask import Flask

from ..cache.api import BaseCaches, connect
from ..cache.requests import WSGIMiddleware
from ..client import Client
from ..client.options import parse_options


class Caches(BaseCaches):
    """Like klatch.cache.Caches, with the application's secret key and KLATCH_* settings. It needs no Klatch(app).

    Each request checks once for all of its reads. The caches also work outside a request, without an app context.
    """

    def __init__(self, application: str, app: Flask | None = None) -> None:
        super().__init__(application)
        self._app: Flask | None = None
        self._connect = functools.cache(self._read_config)
        if app is not None:
            self.init_app(app)

    def init_app(self, app: Flask) -> None:
        """Use this application's settings from now on. They are read at the first use of a cache."""
        self._app = app
        self._connect.cache_clear()
        app.wsgi_app = WSGIMiddleware(app.wsgi_app)

    def _read_config(self) -> Callable[[], Client]:
        if self._app is None or not self._app.secret_key:
            raise RuntimeError("The caches need an application with a secret key: set it, and call init_app(app).")
        given = self._app.config.get_namespace("KLATCH_", lowercase=False)
        options = parse_options(given, {"USER": None, "IN_MEMORY": False}, "KLATCH_{}".format)
        return connect(options, options["IN_MEMORY"])

    def _get_client(self) -> Client:
        return self._connect()()

    def _get_secret(self) -> str | bytes:
        return self._app.secret_key
