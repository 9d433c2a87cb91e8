"""Importing sessions from Django's database engines."""

import itertools
import logging
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from importlib import import_module
from typing import Any, NamedTuple

from django.contrib.sessions.backends import db
from django.contrib.sessions.backends.base import CreateError
from django.core import signing
from django.core.exceptions import ImproperlyConfigured
from django.utils import timezone

from .client import KlatchError
from .codec import Codec, diff
from .conf import user_of
from .remote import RemoteSession
from .store import idle_until

DATABASE_ENGINE = "django.contrib.sessions.backends.db"

_THREADS = 16
_BATCH_SIZE = 256

logger = logging.getLogger("klatch")


class ImportResult(NamedTuple):
    """Numbers of sessions."""

    imported: int = 0
    existing: int = 0  # klatch already has the key, as after an interrupted import
    failed: int = 0  # unreadable, too large, or over the per-user limit; the logger "klatch" has the reasons


def import_sessions(engine: str = DATABASE_ENGINE) -> ImportResult:
    """Copy the unexpired sessions of a database engine to klatch, with their keys, users and remaining lifetimes.

    Raise KlatchError if klatch is unavailable. An import overwrites nothing, so it can be repeated, but only until the
    application uses klatch: after that, it would bring back the sessions of users who have logged out.
    """
    store = import_module(engine).SessionStore
    rows = live_rows(store)
    outcomes: Counter[str] = Counter()
    with ThreadPoolExecutor(_THREADS) as pool:
        while batch := list(itertools.islice(rows, _BATCH_SIZE)):
            changes = {row.session_key: change for row in batch if (change := _change_for(row, store()))}
            outcomes["failed"] += len(batch) - len(changes)
            outcomes.update(pool.map(_create, changes.keys(), changes.values()))
    return ImportResult(**outcomes)


def live_rows(store: type) -> Iterator[Any]:
    """Return the unexpired rows of an engine's table, in the order of their expiry."""
    if not issubclass(store, db.SessionStore):
        raise ImproperlyConfigured(f"{store.__module__} has no table of sessions to read; use {DATABASE_ENGINE}")
    return store.get_model_class().objects.filter(expire_date__gt=timezone.now()).order_by("expire_date").iterator()


def _change_for(row: Any, source: db.SessionStore) -> dict[str, Any] | None:
    data = source.decode(row.session_data)
    if not data:  # decode hides errors
        try:
            signing.loads(row.session_data, salt=source.key_salt, serializer=source.serializer)
        except Exception as error:  # a serializer may raise anything
            logger.warning("Cannot read a session (%s): check SECRET_KEY and SESSION_SERIALIZER", type(error).__name__)
            return None
    change = diff(None, Codec(source.serializer).encode(data), set())
    change["idle"] = idle_until(row.expire_date)
    if user := user_of(data):
        change["user"] = user
    return change


def _create(key: str, change: dict[str, Any]) -> str:
    """Return the field of ImportResult that counts the outcome."""
    try:
        RemoteSession(None).create(key, change)
    except CreateError:
        return "existing"
    except KlatchError as error:
        if error.status == HTTPStatus.SERVICE_UNAVAILABLE:
            raise
        logger.warning("Cannot import a session of the user %r: %s", change.get("user"), error)
        return "failed"
    return "imported"
