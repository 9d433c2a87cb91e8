"""The locks that one request holds, as in "Locking" of docs/contributing/clients.md."""

import contextlib
import logging
import os
import threading
import time
from typing import Any

from ..client import Client, KlatchError
from .action import Action
from .mutex import NestedMutex

LOCK_TTL = "5s"
MAX_LOCK_TIME = 300.0

# A request may need its session's lock for several reasons at once, which are called the lock's holders. Each locked
# block is a holder. On a locked path, so is the request as a whole, and this constant stands for it.
REQUEST = "request"

logger = logging.getLogger("klatch")


class Lock:
    """A session's lock that a node has granted."""

    def __init__(self, client: Client, application: str, secret: str, token: str) -> None:
        self.secret = secret
        self.token = token
        # The session's latest version. While the lock is held, no other request can save a newer one.
        self.version: str | None = None
        self.proof: str | None = None
        self.holders: set[object] = set()
        # Whether the lock has expired, or was given up after MAX_LOCK_TIME. The request's later saves still send the
        # lock's token, so that the node refuses them instead of saving them without the lock.
        self.lost = False
        self._client = client
        self._application = application
        self._pid = os.getpid()
        self._deadline = time.monotonic() + MAX_LOCK_TIME
        self._stopped = False

    @property
    def is_inherited(self) -> bool:
        """Whether the process has forked since taking the lock, which then belongs to the parent."""
        return os.getpid() != self._pid

    def is_held_only_by(self, holder: object) -> bool:
        """Report whether holder, a locked block or REQUEST, is the last part of the request that needs the lock.

        In a forked child, the result is always False, because only the parent may release the lock.
        """
        return self.holders == {holder} and not self.is_inherited

    def start_renewing(self) -> None:
        self._client.renewals.schedule(self._renew)

    def stop_renewing(self) -> None:
        self._stopped = True
        self._client.renewals.cancel(self._renew)

    def release(self) -> None:
        with contextlib.suppress(KlatchError):  # if the call fails, the lock expires after LOCK_TTL
            self._call("DELETE /v1/session/lock")

    def _renew(self) -> None:
        if self._stopped or self.is_inherited:  # under gevent, the parent's renewals go on in a forked child
            return
        if time.monotonic() >= self._deadline:
            self.lost = True
            logger.error(
                "klatch: releasing a session's lock that a request has held for five minutes. "
                "That request can no longer save. Keep slow work out of locked paths and blocks."
            )
            self.release()
            return
        try:
            self._call("PUT /v1/session/lock?passive", {"ttl": LOCK_TTL})
        except KlatchError as error:
            self.lost = error.code == "lock-lost"
        if not self.lost:
            self._client.renewals.schedule(self._renew)

    def _call(self, route: str, body: object = None) -> None:
        headers = {
            "Klatch-Application": self._application,
            "Klatch-Session": self.secret,
            "Klatch-After": self.version,
            "Klatch-Proof": self.proof,
            "Klatch-Lock": self.token,
        }
        self._client.call(route, self.secret, headers, body)


class Locks:
    """The locks that one request holds, and its action, which may hold the session's turn.

    A Django view may open a second SessionStore for its own session. Both share this object, or the second would wait
    for the lock that the first holds.
    """

    def __init__(self, action: Action | None = None) -> None:
        self.action = action
        self.blocks = NestedMutex()  # lets the request's locked blocks run one at a time
        self._held: dict[str, Lock] = {}  # by secret
        self._mutex = threading.Lock()

    def __reduce__(self) -> tuple[Any, ...]:
        return Locks, ()  # a copy or pickle of a session holds no lock

    @property
    def are_held(self) -> bool:
        return bool(self._held)

    @property
    def are_inherited(self) -> bool:
        return any(lock.is_inherited for lock in list(self._held.values()))

    def get(self, secret: str) -> Lock | None:
        """Return the lock that the request holds on a session, or None.

        Raise KlatchError in a child that was forked while the lock was held. Parent and child would otherwise both work
        under the same lock.
        """
        lock = self._held.get(secret)
        if lock and lock.is_inherited:
            raise KlatchError("forked", "the session was locked before a fork, and only the parent may use it", 503)
        return lock

    def add(self, lock: Lock, holder: object) -> None:
        """Record a lock that a node has just granted, and start renewing it. holder is a locked block or REQUEST."""
        lock.holders.add(holder)
        self._held[lock.secret] = lock
        # Start renewing last. If that raises, the lock is already recorded, so the request still releases it.
        lock.start_renewing()

    def join(self, secret: str, holder: object) -> bool:
        """If the request already holds the session's lock, record that holder, such as a nested block, needs it too.

        Return False if the request does not hold the lock. Raise KlatchError if it has lost the lock.
        """
        with self._mutex:
            lock = self.get(secret)
            if not lock:
                return False
            if lock.lost:
                raise KlatchError("lock-lost", "the request has lost the session's lock", 409)
            lock.holders.add(holder)
            return True

    def release(self, holder: object) -> None:
        """Record that holder, a locked block or REQUEST, has ended. Release each lock that only holder needed."""
        if holder is REQUEST:
            self.end_turn()
        for lock in list(self._held.values()):
            with self._mutex:
                if not lock.is_held_only_by(holder):
                    lock.holders.discard(holder)
                    continue
                self.forget(lock.secret)
            lock.release()

    def end_turn(self) -> None:
        """Return the session's turn, if the request holds it. This does not block."""
        if self.action:
            self.action.end()

    def forgo_turn(self) -> None:
        """Let no later load ask for the turn. A turn that the request already holds stays as it is."""
        if self.action:
            self.action.may_ask = False

    def forget(self, secret: str) -> None:
        """Stop tracking and renewing a lock, without calling a node, as when a save or a logout has released it."""
        if lock := self._held.pop(secret, None):
            lock.stop_renewing()
