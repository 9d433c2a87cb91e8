"""Copying sessions from another store."""

import functools
import itertools
import logging
import math
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from typing import NamedTuple

from ..client import Client, KlatchError
from .remote import RemoteSession
from .snapshot import Fields

_THREADS = 16
_BATCH_SIZE = 1000

logger = logging.getLogger("klatch")


class ImportResult(NamedTuple):
    """How many sessions an import has copied, skipped, and failed to copy."""

    imported: int = 0
    existing: int = 0  # skipped because klatch already has that session, as after an interrupted import
    failed: int = 0  # unreadable, too large, or over the per-user limit; the logger "klatch" has the reasons


def import_all(
    get_client: Callable[[], Client],
    application: str,
    sessions: Iterator[tuple[str, Fields | None]],
    total: int,
    progress: Callable[[str], object],
    user_setting: str,
    site: str = "",
) -> ImportResult:
    """Create the given sessions in klatch.

    sessions yields pairs of a session key and the body of the call that creates the session. The body is None if the
    old session is unreadable.
    """
    progress(f"Importing {total} sessions of the site {site}." if site else f"Importing {total} sessions.")
    if not total:
        logger.warning("There are no sessions to import: check the old store, and which site or database is selected")
    began = time.monotonic()
    outcomes: Counter[str] = Counter()
    found_user = False
    create = functools.partial(_create, get_client, application, site)
    with ThreadPoolExecutor(_THREADS) as pool:
        while batch := list(itertools.islice(sessions, _BATCH_SIZE)):
            changes = {key: change for key, change in batch if change}
            found_user = found_user or any("user" in change for change in changes.values())
            outcomes["failed"] += len(batch) - len(changes)
            outcomes.update(pool.map(create, changes.keys(), changes.values()))
            done = outcomes.total()
            if done < total:
                seconds_left = (time.monotonic() - began) / done * (total - done)
                progress(f"{done} of {total} sessions, about {math.ceil(seconds_left)} s left.")
    if outcomes["imported"] and not found_user:
        logger.warning("No imported session has a user, so none can be logged out by user: check %s", user_setting)
    return ImportResult(**outcomes)


def _create(get_client: Callable[[], Client], application: str, site: str, key: str, change: Fields) -> str:
    """Create one session, and return the name of the field of ImportResult that counts it."""
    remote = RemoteSession(get_client, application, None)
    remote.site = site
    try:
        remote.create(key, change)
    except KlatchError as error:
        if error.code == "session-exists":
            return "existing"
        if error.status == HTTPStatus.SERVICE_UNAVAILABLE:
            raise
        logger.warning("Cannot import a session of the user %r: %s", change.get("user"), error)
        return "failed"
    return "imported"
