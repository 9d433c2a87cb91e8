"""The KLATCH setting."""

import functools
import os
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import setting_changed
from django.dispatch import receiver
from django.utils.module_loading import import_string

from .client import Client


@functools.cache
def get_options() -> dict[str, Any]:
    """Return settings.KLATCH with its defaults."""
    defaults = {
        "NODES": (os.environ.get("KLATCH_NODES") or "http://127.0.0.1:7070").split(","),
        "TOKEN": os.environ.get("KLATCH_TOKEN"),
        "CA": os.environ.get("KLATCH_CA"),
        "TIMEOUT": 10,
        "LOCK_PATHS": [],
        "USER": lambda attributes: attributes.get("_auth_user_id"),
    }
    options: dict[str, Any] = defaults | getattr(settings, "KLATCH", {})
    if unknown := sorted(options.keys() - defaults.keys()):
        raise ImproperlyConfigured(f"KLATCH has the unknown keys {unknown}; use {', '.join(defaults)}")
    if isinstance(options["NODES"], str) or not options["NODES"]:
        raise ImproperlyConfigured("KLATCH['NODES'] must be a list of URLs")
    if not all(path.startswith("/") and "*" not in path for path in options["LOCK_PATHS"]):
        raise ImproperlyConfigured("KLATCH['LOCK_PATHS'] must be a list of path prefixes, such as ['/cart']")
    if not isinstance(options["TIMEOUT"], int | float) or options["TIMEOUT"] <= 0:
        raise ImproperlyConfigured("KLATCH['TIMEOUT'] must be a positive number of seconds")
    if isinstance(options["USER"], str):
        options["USER"] = import_string(options["USER"])
    return options


def get_client() -> Client:
    """Return the client of this process. A forked worker gets its own, so that it shares no connection."""
    return _client_of(os.getpid())


@functools.lru_cache(maxsize=1)
def _client_of(pid: int) -> Client:
    options = get_options()
    try:
        return Client(options["NODES"], options["TOKEN"], options["CA"], options["TIMEOUT"])
    except ValueError as error:
        raise ImproperlyConfigured(f"KLATCH: {error}") from error
    except OSError as error:
        raise ImproperlyConfigured(f"KLATCH: cannot load the CA file {options['CA']}: {error}") from error


@receiver(setting_changed)
def _reset(setting: str, **kwargs: Any) -> None:
    if setting == "KLATCH":
        get_options.cache_clear()
        _client_of.cache_clear()
