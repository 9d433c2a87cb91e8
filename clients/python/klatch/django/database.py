"""Importing sessions from Django's own engines."""

import logging
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime
from importlib import import_module
from typing import Any, NamedTuple

from django.contrib.sessions.backends import db
from django.core import signing
from django.core.exceptions import ImproperlyConfigured
from django.db.models import QuerySet
from django.utils import timezone

from ..session.importing import ImportResult, import_all
from .codec import Codec
from .conf import current_site, get_application, get_client, user_of
from .schemas import refuse_shared_table, uses_django_tenants
from .store import idle_until

DATABASE_ENGINE = "django.contrib.sessions.backends.db"

logger = logging.getLogger("klatch")


class _OldSession(NamedTuple):
    key: str
    data: dict[str, Any] | None  # None if it is unreadable
    expiry: datetime


def import_sessions(
    engine: str = DATABASE_ENGINE,
    expiries: Mapping[str, datetime] | None = None,
    *,
    progress: Callable[[str], object] = logger.info,
) -> ImportResult:
    """Copy the unexpired sessions of an engine to klatch, with their keys, users and remaining lifetimes.

    An engine without a database table cannot list its sessions. For such an engine, pass expiries, which maps each
    session key to the time at which the old store would drop the session. progress receives a line of text at the
    start, and after each batch. With KLATCH["SITE"], call this function once for each site, while that site is the
    current one.

    Raise KlatchError if klatch is unavailable. An import overwrites nothing, so it can be repeated, but only until the
    application uses klatch: after that, it would bring back the sessions of users who have logged out.
    """
    application = get_application()
    get_client()  # report wrong settings even if there is nothing to import
    site = current_site()  # ask now, because no site is selected in the threads that do the import
    store = import_module(engine).SessionStore
    if expiries is not None:
        total = len(expiries)
        sessions = _read_keys(store, expiries)
    elif issubclass(store, db.SessionStore):
        if site and uses_django_tenants():
            refuse_shared_table(live_rows(store))
        total = live_rows(store).count()
        sessions = (_read_row(row, store()) for row in live_rows(store).iterator())
    else:
        raise ImproperlyConfigured(
            f"{engine} has no table of sessions to read; call klatch.django.import_sessions(engine, expiries) with the "
            "expiry of each session key"
        )

    codec = Codec(store().serializer)
    changes = ((old.key, _change_for(old, codec, site)) for old in sessions)
    return import_all(get_client, application, changes, total, progress, "KLATCH['USER']", site)


def live_rows(store: type) -> QuerySet:
    """Return the unexpired rows of an engine's table, in the order of their expiry."""
    if not issubclass(store, db.SessionStore):
        raise ImproperlyConfigured(f"{store.__module__} has no table of sessions to read; use {DATABASE_ENGINE}")
    return store.get_model_class().objects.filter(expire_date__gt=timezone.now()).order_by("expire_date")


def _read_row(row: Any, source: db.SessionStore) -> _OldSession:
    data = source.decode(row.session_data)
    # Django's decode returns {} both for an empty session and for corrupt data. Decode again to tell them apart.
    if not data:
        try:
            signing.loads(row.session_data, salt=source.key_salt, serializer=source.serializer)
        except Exception as error:  # a serializer may raise anything
            logger.warning("Cannot read a session (%s): check SECRET_KEY and SESSION_SERIALIZER", type(error).__name__)
            data = None
    return _OldSession(row.session_key, data, row.expire_date)


def _read_keys(store: type, expiries: Mapping[str, datetime]) -> Iterator[_OldSession]:
    """Yield the unexpired sessions in the order of their expiry, so that a per-user limit evicts the oldest."""
    for key, expiry in sorted(expiries.items(), key=lambda item: item[1]):
        source = store(key)
        data = source.load()
        if expiry.timestamp() <= timezone.now().timestamp():  # as timestamps, since either may be naive
            continue
        # load() raises nothing if it fails, even in an outage of the cache. It only resets session_key, so check that.
        if source.session_key != key:
            logger.warning("Cannot read a session: check its key, CACHES and SESSION_CACHE_ALIAS")
            data = None
        yield _OldSession(key, data, expiry)


def _change_for(old: _OldSession, codec: Codec, site: str) -> dict[str, Any] | None:
    if old.data is None:
        return None
    try:
        change = {"attributes": codec.encode(old.data)}
    except Exception as error:
        # Django's cache engine pickles its sessions, so they may hold values that SESSION_SERIALIZER refuses.
        logger.warning("SESSION_SERIALIZER cannot encode a session: %s", error)
        return None
    change["idle"] = idle_until(old.expiry)
    if user := user_of(old.data, site):
        change["user"] = user
    return change
