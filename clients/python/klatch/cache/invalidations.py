"""Sends invalidations, and retries those that have failed."""

import atexit
import threading
from collections.abc import Iterable, Sequence

from ..client.cluster import logger
from ..client.errors import KlatchError
from ..client.handover import Carried
from .checks import Checks, Send
from .lane import Batch, Lane, result_of
from .pacing import Pacer
from .waiting import run_in_background, sleep

MAX_SCOPES = 1_024  # in one call
MAX_FAILED = 16_384  # beyond this many failed invalidations, the next one is widened to its whole cache
RETRY_INTERVAL = 1.0


# The further fields of an invalidation that stands in for a failed write, as pairs.
Repeats = tuple[tuple[str, str | int], ...]
REPEATS_SET: Repeats = (("repeats", "set"),)


class Invalidations:
    """The invalidations of all caches of an application."""

    def __init__(self, send: Send, lock: threading.RLock, checks: Checks) -> None:
        self.failing = False  # whether an invalidation or a write has failed, and no invalidation has succeeded since
        self._send = send
        self._lock = lock
        self._checks = checks
        self._lane = Lane(self._invalidate, MAX_SCOPES)
        self._pacer = Pacer(self._lane, MAX_SCOPES)
        self._failed: dict[
            Repeats, dict[str, object]
        ] = {}  # for each scope, an object that stands for its last failure
        self._retrying = False

    @property
    def is_busy(self) -> bool:
        """Whether an invalidation would have to wait for room."""
        return self._lane.is_busy

    def have_failed(self, scopes: Sequence[str]) -> bool:
        """Report whether the invalidation of one of the scopes has failed, and no retry has succeeded yet."""
        if not self._failed:
            return False
        with self._lock:
            return any(scope in failed for failed in self._failed.values() for scope in scopes)

    def invalidate(self, scopes: Sequence[str], whole_cache: str) -> Carried | None:
        """Invalidate scopes of the cache whose own scope is whole_cache. Raise KlatchError if that fails.

        Return a check from after the invalidation, if its call has carried one.
        """
        try:
            return self._call((), scopes)
        except BaseException:  # also a cancellation, since the data has changed all the same
            self._fail(scopes, whole_cache)
            raise

    async def invalidate_in_turn(self, scopes: Sequence[str], whole_cache: str) -> Carried | None:
        """Like invalidate, on an event loop. A flood of these takes less time and memory than a greenlet for each."""
        try:
            cohort = self._pacer.join(dict.fromkeys(scopes))
            await cohort.admitted.wait()
            for batch in cohort.batches:
                await batch.wait()
            return self._check_of(cohort.batches)
        except BaseException:
            self._fail(scopes, whole_cache)
            raise

    def note_failure(self, error: KlatchError) -> None:
        """Record that a write has failed. The caller must then retry its scopes, whose success ends the outage."""
        if not self.failing:
            logger.warning("klatch: the caches' writes are failing: %s", error)
        self.failing = True

    def retry(self, scopes: Sequence[str], whole_cache: str, repeats: Repeats = ()) -> None:
        """Invalidate scopes in the background. Until that succeeds, this process uses no value that has them."""
        if not scopes:
            return
        with self._lock:
            if self._count_failed() + len(scopes) > MAX_FAILED:
                if repeats == REPEATS_SET:
                    return  # that is no reason to erase all counters
                scopes, repeats = [whole_cache], ()
            self._failed.setdefault(repeats, {}).update(dict.fromkeys(scopes, object()))
            if self._retrying:
                return
            self._retrying = True
            atexit.register(self._warn_of_loss)
        if not run_in_background(self._retry_all):
            self._retrying = False

    def retry_now(self) -> None:
        """Send the invalidations that have failed so far. Raise KlatchError if they fail again."""
        with self._lock:
            batches = {repeats: failed.copy() for repeats, failed in self._failed.items()}
        for repeats, batch in batches.items():
            self._call(repeats, batch)
            with self._lock:
                failed = self._failed.get(repeats, {})
                for scope, failure in batch.items():
                    # A scope that has failed again meanwhile stays, because its data may have changed after this retry.
                    if failed.get(scope) is failure:
                        del failed[scope]
                if not failed:
                    self._failed.pop(repeats, None)

    def _count_failed(self) -> int:
        return sum(map(len, self._failed.values()))

    def _fail(self, scopes: Sequence[str], whole_cache: str) -> None:
        self.retry(scopes, whole_cache)
        self._checks.note_change(is_known=False)

    def _warn_of_loss(self) -> None:
        text = "klatch: %d failed invalidations may be lost, so other servers may keep the old values"
        logger.warning(text, self._count_failed())

    def _call(self, repeats: Repeats, scopes: Iterable[str]) -> Carried | None:
        return self._check_of([batch for _, batch in self._lane.run(repeats, dict.fromkeys(scopes))])

    def _check_of(self, batches: Sequence[Batch]) -> Carried | None:
        """Return the check of an invalidation's only call. Raise the error of any call."""
        try:
            checks = [result_of(batch) for batch in batches]
        except KlatchError as error:
            self.note_failure(error)
            raise
        return checks[0] if len(checks) == 1 else None

    def _invalidate(self, repeats: Repeats, scopes: Iterable[str]) -> Carried | None:
        carried = self._checks.to_carry()
        self._send("invalidate", dict(repeats, scopes=list(scopes)), carried, False)
        self.failing = False
        is_known = bool(self._checks.receive(carried))
        self._checks.note_change(is_known)
        return carried if is_known else None

    def _retry_all(self) -> None:
        while True:
            with self._lock:
                if not self._failed:
                    self._retrying = self.failing = False
                    atexit.unregister(self._warn_of_loss)
                    return
            try:
                self.retry_now()
            except KlatchError as error:  # the callers have had the first error, and the client logs an outage
                if error.code == "forked":
                    return  # under gevent, a forked child inherits this loop, but the parent does the retries
                sleep(RETRY_INTERVAL)
