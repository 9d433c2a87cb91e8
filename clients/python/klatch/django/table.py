"""Finds code that uses Django's session table, which klatch's engine neither reads nor writes.

A library that creates a session with the db engine's SessionStore issues a key that the middleware does not find. Code
that deletes a user's rows logs nobody out. Neither raises an error.
"""

import functools
import logging
import re
import sys
from types import ModuleType
from typing import Any

from django.apps import apps
from django.db.models.signals import pre_save

from .store import uses_klatch

CURE = (
    "Get the SessionStore from import_module(settings.SESSION_ENGINE), or from klatch.django, and set a library's own "
    "setting for it, if it has one. To list or end a user's sessions, call klatch.django.sessions_of or "
    "logout_everywhere."
)

_TABLE_NAMES = (
    ("django.contrib.sessions.backends.db", "SessionStore"),
    ("django.contrib.sessions.backends.cached_db", "SessionStore"),
    ("django.contrib.sessions.models", "Session"),
)
_EXEMPT = re.compile(r"^(django|klatch)(\.|$)|(^|[._])(tests?|migrations)([._]|$)")


def modules_with_table() -> list[str]:
    """Return the loaded modules that have imported the table's model, or an engine that uses the table."""
    wanted = {id(getattr(sys.modules[module], name)) for module, name in _TABLE_NAMES if module in sys.modules}
    return sorted(
        name
        for name, module in sys.modules.copy().items()
        if issubclass(type(module), ModuleType)
        and not _EXEMPT.search(name)
        # vars() would run a module that importlib loads lazily.
        and not wanted.isdisjoint(map(id, list(object.__getattribute__(module, "__dict__").values())))
    )


def report_saves() -> None:
    """Log the first save to the table. That also finds the code which imports the engine inside a function."""
    if apps.is_installed("django.contrib.sessions"):
        pre_save.connect(_on_save, apps.get_model("sessions", "Session"))


def _on_save(**kwargs: Any) -> None:
    if uses_klatch():
        _warn_of_save()


@functools.cache
def _warn_of_save() -> None:
    logging.getLogger("klatch").warning(
        "A session was saved in Django's session table, where klatch's engine will not find it. %s",
        CURE,
        stack_info=True,
    )
