"""Asks a node what has been invalidated."""

import dataclasses
import math
import threading
import time
from collections import Counter
from concurrent.futures import Future
from typing import Any

from ..client import RECOVERY_TIME
from ..client.cluster import logger
from ..client.errors import KlatchError
from ..client.waiting import current_waiter
from .owners import Send
from .purges import Purges
from .waiting import run_in_background, wait_for

# All in seconds.
MIN_COVER_TIME = 0.1  # for how long a request may rely on one check, at least and at most
MAX_COVER_TIME = 3.0
STUCK_AFTER = 10.0  # a call ends well before this, unless its event loop has stopped
OUTAGE_INTERVAL = 0.1  # the least time between two checks in an outage
REPORT_INTERVAL = 1.0  # how often a check also reports the local hits, for the console and the metrics

COVER_FACTOR = 10  # a check covers that many times its own duration, so a request spends a tenth of its time on checks
MAX_REPORTED = 100


@dataclasses.dataclass(slots=True)
class Check:
    """One call that asks what has been invalidated. It serves the requests that began before it was sent."""

    serial: int  # checks are numbered in the order of sending
    sent_at: float
    purges: Purges | None = None  # those that have the response; None if the check has failed
    epoch: int = 0
    covers_until: float = 0


class Checks:
    """Makes the checks for all caches of an application.

    Only one is in flight at a time, so responses cannot overtake each other. The requests that arrive meanwhile wait
    for its end. One of them then sends the next check, which they all share.
    """

    def __init__(self, send: Send, lock: threading.RLock) -> None:
        self.purges: Purges | None = None  # None before the first response
        self.hits: Counter[str] = Counter()  # since the last report, by the name of the cache
        self.serial = 0  # of the latest check
        self.failing = False  # whether the last check has failed
        self._problem = ""  # why it has
        self._send = send
        self._lock = lock  # also guards purges and hits
        self._expired = 0  # checks up to this serial number cover no request any more
        self._last = Check(0, -math.inf)  # the latest one that has ended
        self._in_flight: Future[None] | None = None  # done at the end of the check in flight
        self._sender = 0  # the thread that has sent that check
        self._last_failure = math.inf  # infinite again once the recovery has been logged
        self._next_report = 0.0

    def covers(self, check: Check) -> bool:
        """Report whether a request may go on using a check."""
        return check.serial > self._expired and time.monotonic() < check.covers_until

    def expire(self) -> None:
        """Make every request check again before its next read, so that it sees an invalidation by this process."""
        with self._lock:
            self._expired = self.serial

    def catch_up(self) -> None:
        """Make a check for a write, which waits for it even in an outage. Raise KlatchError if it fails."""
        if not self.next(self.serial, insist=True).purges:
            raise KlatchError("unavailable", self._problem, 503)

    def next(self, began: int, insist: bool = False) -> Check:
        """Return a check for a request that began when the serial number was at most began."""
        arrived = self.serial
        while True:
            with self._lock:
                if self._last.serial > arrived or (self._last.serial > began and self.covers(self._last)):
                    return self._last
                if self.failing and not insist:
                    break
                in_flight = self._in_flight
                # A coroutine may call the synchronous get, while another task on its loop is in aget. That task cannot
                # go on until get returns.
                blocks_sender = self._sender == threading.get_ident() and not current_waiter()
            if not in_flight:
                self._make()
            elif blocks_sender or not wait_for(in_flight, STUCK_AFTER):
                self._release(in_flight)
        # In an outage, requests run their loads at once. The checks go on without them, until one succeeds.
        if not self._in_flight and time.monotonic() - self._last.sent_at >= OUTAGE_INTERVAL:
            run_in_background(self._make)
        return self._begin()

    def _begin(self) -> Check:
        with self._lock:
            self.serial += 1
            now = time.monotonic()
            return Check(self.serial, now, covers_until=now + MIN_COVER_TIME)

    def _make(self) -> None:
        """Make a check, unless one is in flight."""
        own: Future[None] = Future()
        try:
            with self._lock:
                if self._in_flight:
                    return
                self._in_flight = own
                self._sender = threading.get_ident()
                check = self._begin()
                body = self._body()
            try:
                response = self._send("check", body)
                problem = "" if self._is_valid(response) else "the response to a check is malformed"
            except KlatchError as error:
                problem = str(error)
            with self._lock:
                if self._in_flight is not own:
                    return  # another request has given up on this check, and may have a newer response by now
                if not problem:
                    self._apply(response, check)
                cover_time = COVER_FACTOR * (time.monotonic() - check.sent_at)
                check.covers_until = check.sent_at + max(MIN_COVER_TIME, min(cover_time, MAX_COVER_TIME))
                self.failing = bool(problem)
                self._problem = problem
                self._last = check
        finally:
            self._release(own)
        self._log(problem)

    def _log(self, problem: str) -> None:
        """Log when the caches go off, and when no check has failed for RECOVERY_TIME."""
        if problem:
            if self._last_failure == math.inf:
                logger.warning("klatch: the caches are off, so every read runs its load: %s", problem)
            self._last_failure = time.monotonic()
        elif time.monotonic() - self._last_failure >= RECOVERY_TIME:
            self._last_failure = math.inf
            logger.info("klatch: the caches work again")

    def _release(self, in_flight: Future[None]) -> None:
        with self._lock:
            if self._in_flight is in_flight:
                self._in_flight = None
                in_flight.set_result(None)

    def _body(self) -> dict[str, Any]:
        body: dict[str, Any] = {"source": self.purges.source, "epoch": self.purges.epoch} if self.purges else {}
        if self.hits and time.monotonic() >= self._next_report:
            self._next_report = time.monotonic() + REPORT_INTERVAL
            body["hits"] = {name: self.hits.pop(name) for name in list(self.hits)[:MAX_REPORTED]}
        return body

    def _is_valid(self, response: dict[str, Any]) -> bool:
        has_position = isinstance(response.get("epoch"), int) and "source" in response
        return has_position and bool(self.purges or response.get("reset"))

    def _apply(self, response: dict[str, Any], check: Check) -> None:
        purges = Purges() if response.get("reset") else self.purges
        purges.apply(response)
        self.purges = purges
        check.purges = purges
        check.epoch = purges.epoch
