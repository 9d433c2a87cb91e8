"""The session engine. It writes when Django's database engine would, and reports what the request has read."""

import asyncio
import contextlib
import copy
import logging
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from importlib import import_module
from typing import Any

import django
from asgiref.sync import sync_to_async
from django.conf import settings
from django.contrib.auth import SESSION_KEY as USER_KEY
from django.contrib.sessions.backends.base import VALID_KEY_CHARS, SessionBase, UpdateError
from django.contrib.sessions.exceptions import SessionInterrupted
from django.core.exceptions import ImproperlyConfigured
from django.utils import timezone
from django.utils.asyncio import async_unsafe
from django.utils.crypto import get_random_string

from ..client import KlatchError
from ..session.base import BaseSession, LockedBlock, valid_idle
from ..session.block import Block, uninterrupted
from ..session.locks import REQUEST, Locks
from ..session.mutex import NestedMutex
from ..session.observed import Accesses, ObservedDict, unobserved
from ..session.snapshot import Fields
from .channels import require_middleware
from .codec import Codec
from .conf import current_site, get_options, user_of
from .remote import SiteSession
from .request import current_locks, current_request, origin_of

EXPIRY_KEY = "_session_expiry"


def check_django() -> None:
    """Raise ImproperlyConfigured if SessionBase lacks a private member that SessionStore uses or overrides."""
    session = SessionBase()
    session.clear()  # creates the cache
    keys = ("_session_key", "_get_new_session_key", "_validate_session_key")
    for name in ("_session_cache", "_session", "_get_session", *keys):
        if name not in dir(session):
            raise ImproperlyConfigured(
                f"klatch does not support Django {django.get_version()}, which has no SessionBase.{name}. "
                "Upgrade klatch, or use an earlier Django."
            )


class _Interrupted(SessionInterrupted, UpdateError):
    """Another request has ended the session, or replaced its key.

    Callers of save() expect an UpdateError. If none catches it, Django responds to a SessionInterrupted with 400.
    """


class _RefusedSave(KlatchError, UpdateError):
    """A save's conflict, raised when the SessionStore is used without klatch's middleware.

    It is an UpdateError too, so that Django's own middleware responds with 400 instead of 500.
    """


class SessionStore(BaseSession, SessionBase):
    """A session in klatch. Any method that needs a node can raise KlatchError.

    As in Django's own engines, the asynchronous methods do their I/O in a thread.
    """

    _bookkeeping = frozenset([EXPIRY_KEY])
    _stored_key: str | None = None
    _next_key: str | None = None  # the key that cycle_key() has drawn, until the session has moved to it

    def __init__(self, session_key: str | None = None) -> None:
        SessionBase.__init__(self, session_key)
        BaseSession.__init__(self, SiteSession(self.session_key, current_locks()))
        # The request's method and route, which a save sends so that the nodes can list conflicts by route. The
        # middleware copies them here, because a streamed body or another thread may save when current_request is not
        # set.
        self.origin: Fields = {}
        # Set by the middleware when it returns a streaming response. If a save during the stream gets a conflict, it is
        # too late to change the status, so save() does not raise.
        self.streaming = False
        # True while the middleware has yet to end the request, so that cycle_key() can leave its work to the last save.
        self.defers_rotation = False
        self._loads = NestedMutex()
        self._site_checked = False
        self._corrupt_state: Fields | None = None
        if current_request.get() is None:
            require_middleware()

    @property
    def session_key(self) -> str | None:
        """The key of the session. Whoever gets it may use it at once, so this completes a deferred cycle_key().

        On an event loop, which must not wait for a node, it returns the key that the next save will store.
        """
        if self._next_key and not _is_on_event_loop():
            self._finish_rotation()
        return self._next_key or self._stored_key

    @property
    def _session_key(self) -> str | None:
        return self.session_key

    @_session_key.setter
    def _session_key(self, key: str | None) -> None:
        self._finish_rotation()
        self._stored_key = key if self._validate_session_key(key) else None

    @property
    def user_name(self) -> str:
        return user_of(unobserved(self._session), self.remote.site)

    async def aload(self) -> dict[str, Any]:
        was_loaded = self._is_loaded
        async with self._loading():
            # If another task has loaded the session while this one waited, use that data. Loading it again would
            # discard the other task's changes.
            if self._is_loaded and not was_loaded:
                return self._session_cache
            remote = self.remote
            remote.defers_wait = True
            try:
                data = await super().aload()
            finally:
                remote.defers_wait = False
            if not remote.is_busy:
                return data
            # Wait for the turn in a new thread. sync_to_async's own may be shared with the request that has the turn.
            executor = ThreadPoolExecutor(1, "klatch-turn")
            try:
                return await sync_to_async(self.load, thread_sensitive=False, executor=executor)()
            finally:
                executor.shutdown(wait=False)

    def lock(self) -> Block:
        """Return a context manager, for `with` or `async with`, that holds the session's lock across all servers.

        Entering brings the session up to date, so read its values again inside the block. Leaving saves, even after an
        exception. Entering and leaving raise SessionInterrupted if another request has ended the session or replaced
        its key.
        """
        return _LockedBlock(self)

    def is_empty(self) -> bool:
        """Report whether there is nothing to save. set_expiry() alone starts no session."""
        return not (self._next_key or self._stored_key) and not (self._is_loaded and self._has_content)

    def exists(self, session_key: str | None) -> bool:
        if not session_key:
            return False
        _complete_cycle_key(session_key)
        other = SiteSession(session_key)
        _share_first_proof(other)
        other.read()
        return not other.replaced and self._decode(other.state, Accesses()) is not None

    def create(self) -> None:
        self._finish_rotation()
        self._create(self._get_new_session_key(), first_visit=not self._is_standalone, ending=self._ending)
        self.modified = True

    def save(self, must_create: bool = False) -> None:
        if must_create and self.session_key:
            self._create(self.session_key)
            return
        try:
            self._save(self.status, self._ending)
        except KlatchError as error:
            if error.is_conflict and self.streaming:
                return  # the response has begun, so the conflict is only logged
            if error.is_conflict and self._is_standalone:
                raise _RefusedSave(error.code, error.detail, error.status, warning=error.warning) from None
            raise

    def delete(self, session_key: str | None = None) -> None:
        key = self.session_key if session_key is None else session_key
        if not key:
            return
        if own := self._store_of_request(key):
            # This SessionStore is not request.session, but is deleting the same session. Delete through
            # request.session, so that the call carries its Klatch-Proof, by which the nodes recognize this request.
            # Without the proof, they would take the deletion for another request's logout, and refuse a login later in
            # this request.
            own.delete(key)
            if key == self.remote.key:
                self.remote = copy.copy(own.remote)
        elif key == self.remote.key:
            with self._calling():
                self.remote.delete()
        else:
            SiteSession(key, self.remote.locks).delete()

    def cycle_key(self) -> None:
        """Replace the key atomically. Raise SessionInterrupted if another request has logged out.

        login() calls this, and assigns the user afterwards. If the old key has no session, the new one is stored only
        with the next save, or when session_key is read. The login is then one transaction, which the nodes can
        recognize as the second click of a double click. A stored session moves at once, or another request with the
        old key could still spend its voucher.
        """
        self._ensure_loaded()
        is_stored = bool(self.remote.state) and not self.remote.is_late
        if is_stored or not self.defers_rotation or self.remote.locks.are_inherited:
            self._rotate({})
        else:
            self._next_key = self._get_new_session_key()
            self.modified = True

    async def acycle_key(self) -> None:
        await sync_to_async(self.cycle_key)()

    def _finish_rotation(self) -> None:
        """Complete a deferred cycle_key()."""
        if self._next_key and not self.error:
            modified = self.modified  # the view may have reset it since
            self._rotate({})
            self.modified = modified

    @classmethod
    def clear_expired(cls) -> None:
        """Do nothing, because klatch removes expired sessions."""

    def clear(self) -> None:
        super().clear()
        self._accesses.cleared = True
        self._session_cache = ObservedDict({}, self._accesses)

    def _get_new_session_key(self) -> str:
        return self._draw_key(lambda: get_random_string(32, VALID_KEY_CHARS))

    def _new_key(self) -> str:
        # BaseSession calls _new_key. Pass that on to Django's _get_new_session_key, which a subclass may override.
        return self._get_new_session_key()

    def _set_key(self, key: str | None) -> None:
        self._stored_key = key

    def _get_data(self) -> dict[str, Any]:
        return self._get_session()

    def _show(self, data: dict[str, Any]) -> None:
        self._session_cache = data

    def _unload(self) -> None:
        del self._session_cache

    def _idle(self) -> int:
        return idle_until(self.get_expiry_date())

    def _origin(self) -> Fields:
        request = current_request.get()
        return {"framework": "django"} | (origin_of(request) if request else self.origin)

    def _interrupted(self, reason: str, warning: str = "") -> Exception:
        return _Interrupted(reason)

    def _record_error(self, error: KlatchError) -> None:
        if error.is_conflict and self._is_standalone:
            # A SessionStore outside a request, as in a WebSocket, may be used for hours. Make its next use load the
            # session again, because with the old snapshot, every later save would conflict too.
            self._unload()
        super()._record_error(error)

    @property
    def _saves_always(self) -> bool:
        return settings.SESSION_SAVE_EVERY_REQUEST

    @property
    def _codec(self) -> Codec:
        return Codec(self.serializer)

    @property
    def _is_loaded(self) -> bool:
        return hasattr(self, "_session_cache")

    @property
    def _ending(self) -> object:
        """REQUEST while klatch's middleware makes the request's last save, and otherwise None.

        It is passed to a save as `ending`, so that the last save can also release the lock of a locked path.
        """
        return REQUEST if self.status else None

    @property
    def _is_standalone(self) -> bool:
        """Whether this SessionStore is used outside a request, perhaps for hours, as by a WebSocket or a Celery job."""
        return not self.in_request and current_request.get() is None

    def _has_written_user(self) -> bool:
        if self.remote.is_late:  # it has loaded no user, so any that KLATCH["USER"] finds is its own
            return bool(self.user_name)
        data = self._session
        return USER_KEY in (data.accesses.written if isinstance(data, ObservedDict) else data)

    @contextlib.asynccontextmanager
    async def _loading(self) -> AsyncIterator[None]:
        """Let only one task at a time load the session.

        Suppose that one task starts a slow read, and another then enters a locked block, which loads the latest data.
        If the slow read finished last, it would replace the block's data with an older state.
        """
        owner = object()
        await self._loads.atake(owner)
        try:
            yield
        finally:
            self._loads.end(owner)

    def _check_site(self) -> None:
        """Raise ImproperlyConfigured if the site has changed since the session was locked.

        On a locked path, klatch's middleware calls KLATCH["SITE"] when it takes the lock. If the middleware that
        selects the site comes later in MIDDLEWARE, that call may have returned the site of the thread's previous
        request.
        """
        if not self._site_checked and self.remote.site != current_site():
            raise ImproperlyConfigured(
                "KLATCH['SITE'] has changed between locking the session and reading it. "
                "In MIDDLEWARE, list the one that selects the site before klatch.django.SessionMiddleware."
            )
        self._site_checked = True

    def _prepare_read(self) -> None:
        self._check_site()
        _complete_cycle_key(self.session_key)
        if self.remote.key != self._stored_key:  # the application has assigned _session_key
            self.remote = SiteSession(self._stored_key, self.remote.locks, self.remote.site)
        _share_first_proof(self.remote)
        super()._prepare_read()

    def _decode(self, state: Fields, accesses: Accesses) -> dict[str, Any] | None:
        """Return the data, or None if the session has ended. For corrupt data, act as if clear() had been called."""
        if not state or not state["attributes"]:
            return None
        try:
            data = self._codec.decode(state["attributes"])
        except Exception:  # a serializer may raise anything
            logging.getLogger("django.security.SuspiciousSession").warning("Session data corrupted")
            accesses.cleared = True
            if state is self.remote.state:
                self._corrupt_state = state
            return {}
        expiry = data.get(EXPIRY_KEY)
        # Check a date from set_expiry() here, because it must be exact, and a node may keep a session a tenth longer
        # than its timeout.
        if expiry and _seconds_until(self.get_expiry_date(expiry=expiry)) <= 0:
            return None
        return data

    def _save(self, status: int | None, ending: object) -> None:
        if self._next_key:
            self._rotate({})
            return
        self._ensure_loaded()
        if not self.session_key:
            self.create()
            if not self.session_key and isinstance(ending, Block):  # a locked block must save or raise
                raise self._interrupted("The session's key has been replaced.")
        elif self.remote.revoked and self._has_written_user():
            # The view has called logout_everywhere, which has ended this session too, and has then logged in again.
            self._rotate({})
        elif self._is_login_with_old_key():
            self._rotate_for_login()
        else:
            self._update(status, ending)

    def _is_login_with_old_key(self) -> bool:
        """Report whether a view has logged a user in without cycle_key(), which would log in a planted cookie too."""
        can_set_cookie = self.in_request and not self.streaming
        has_old_key = bool(self.remote.state) and not self.remote.issued
        # After a change of SECRET_KEY, the nodes still know the session's user, but the view sees a guest.
        user_before = "" if self.remote.state is self._corrupt_state else self.remote.user
        return can_set_cookie and has_old_key and self.user_name not in ("", user_before)

    def _create(self, key: str, first_visit: bool = False, ending: object = None) -> None:
        self._get_session(no_load=True)
        self._choose_proof()
        super()._create(key, first_visit, ending)
        if self._is_standalone:
            self._snapshot.start_request()

    def _update(self, status: int | None = None, ending: object = None) -> None:
        if self.remote.replaced and not self.modified and ending is REQUEST:
            # Another tab has logged in, and only SESSION_SAVE_EVERY_REQUEST asks for this save. Skip it, because the
            # old key can no longer save.
            return
        dropped_before = self._snapshot and self._snapshot.dropped
        own = self._store_of_request(self.session_key)
        same_version = own is not None and own.remote.version == self.remote.version
        super()._update(status, ending)
        if self.remote.is_deleted:  # the save was a logout, and the node has ended the session
            return
        if self._is_standalone:
            # This SessionStore is outside a request, as in a WebSocket. The node drops some saves that lose a race,
            # without an error. The snapshot then stays out of date, so all later saves could be dropped in the same
            # way, unnoticed. So after two dropped saves in a row, raise a conflict, which also reloads the session.
            if dropped_before and self._snapshot.dropped:
                error = KlatchError("conflict", "another request has changed what this SessionStore has read", 409)
                self._record_error(error)
                raise error
            # The node does not merge a request's second save if anyone else has changed the session since its first. A
            # WebSocket saves for hours, so present each of its saves as the first of a new request.
            self._snapshot.start_request()
        elif same_version and own._snapshot and not self._snapshot.dropped:
            # The view has saved the request's session through this second SessionStore; own is request.session. Give
            # own the new snapshot and version. With the old ones, the node would take this save for another request's,
            # and own's next save could conflict with it. own's data lacks what was just saved, so also reset its record
            # of reads and writes. Its next save then replaces all data, as with Django's database engine.
            own._snapshot = copy.copy(self._snapshot)
            own._accesses = Accesses()
            own.remote.version = self.remote.version

    def _rotate(self, options: Fields, key: str | None = None) -> None:
        deferred, self._next_key = self._next_key, None
        self._ensure_loaded()
        self._choose_proof()
        super()._rotate(options, key or deferred)

    def _store_of_request(self, key: str) -> SessionStore | None:
        """Return request.session if that is another SessionStore for the same session key, and otherwise None."""
        own = getattr(current_request.get(), "session", None)
        if not isinstance(own, SessionStore) or own is self or key != own.remote.key:
            return None
        return own if own.remote.site == self.remote.site else None

    def _choose_proof(self) -> None:
        """Choose the Klatch-Proof to send with a new session key.

        The proof tells the node what the request has read, so that the node can refuse a login that would undo a
        logout. Suppose that a thief's request reads Ann's session, and Ann then logs out everywhere. The view replaces
        request.session with a new SessionStore, and logs in as Ann. The new SessionStore has read nothing, so it sends
        the proof of the original one, and the node refuses the login.
        """
        request = current_request.get()
        if getattr(request, "session", None) is self and hasattr(request, "_klatch_remote"):
            self.remote.proof = self.remote.proof or request._klatch_remote.proof
        elif not self.in_request:
            self.remote.forget_old_logout()


class _SessionBlock(Block):
    @async_unsafe("Use `async with session.lock()` in asynchronous code, because `with` would block the event loop.")
    def __enter__(self) -> None:
        super().__enter__()

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        try:
            if isinstance(error, asyncio.CancelledError):
                # The browser has disconnected, but code that the block has started with sync_to_async may still be
                # running. Wait for that code before unlocking, by queuing an empty function on the same thread. Without
                # the wait, a visitor could disconnect to make that code run without the lock.
                await uninterrupted(sync_to_async(lambda: None)())
        finally:
            await super().__aexit__(kind, error, traceback)


class UnlockedBlock(_SessionBlock):
    """What session.lock() returns with another SESSION_ENGINE. It takes no real lock, so that tests need no node."""

    def __init__(self, session: SessionBase, locks: Locks) -> None:
        super().__init__(locks)
        self.session = session

    def begin(self) -> None:
        self.session._get_session()

    def save(self) -> None:
        if not self.session.is_empty():
            self.session.save()

    async def run(self, step: Callable[[], None]) -> None:
        # Use the request's thread, and not a new one as Block.run does. A test's database transaction belongs to one
        # thread, and Django's database engine must run in that transaction.
        await sync_to_async(step)()


class _LockedBlock(_SessionBlock, LockedBlock):
    session: SessionStore

    async def abegin(self) -> None:
        if get_options()["SITE"] and not self.session._site_checked:
            # Check the site now, in the request's thread, because django-tenants keeps the current site per thread.
            # super().abegin() takes the lock in a new thread, where no site is selected.
            await sync_to_async(self.session._check_site)()
        async with self.session._loading():
            await super().abegin()


def uses_klatch() -> bool:
    """Report whether SESSION_ENGINE is this one. In an application's tests, it may not be."""
    return issubclass(import_module(settings.SESSION_ENGINE).SessionStore, SessionStore)


def idle_until(date: datetime) -> int:
    """Return the idle timeout, in seconds, with which a session that is saved now lasts until date."""
    return valid_idle(_seconds_until(date))


def _complete_cycle_key(key: str | None) -> None:
    """If the request has deferred a cycle_key() to key, complete it, because key is about to be looked up."""
    own = getattr(current_request.get(), "session", None)
    if isinstance(own, SessionStore) and key == own._next_key:
        own._finish_rotation()


def _is_on_event_loop() -> bool:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        return False
    return True


def _share_first_proof(other: SiteSession) -> None:
    """If other is about to read a guest's session that this request has just created, give it the request's proof.

    That Klatch-Proof shows the nodes that the read comes from the request that created the session. Without it, they
    would count the read as a second visit of the guest, and even a crawler's session would get its full lifetime. See
    "First visits" in docs/contributing/clients.md.
    """
    own = getattr(current_request.get(), "session", None)
    if isinstance(own, SessionStore) and own.remote.issued and not own.remote.user and own.remote.key == other.key:
        other.proof = other.proof or own.remote.proof


def _seconds_until(date: datetime) -> float:
    return date.timestamp() - timezone.now().timestamp()  # as timestamps, since either may be naive
