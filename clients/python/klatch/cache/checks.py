"""Asks a node what has been invalidated."""

import dataclasses
import math
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from ..client import RECOVERY_TIME
from ..client.cluster import logger
from ..client.errors import KlatchError
from ..client.handover import Carried, tick
from ..client.waiting import current_waiter
from .purges import Purges, parse_carried
from .waiting import run_in_background, wait_for

Send = Callable[..., dict[str, Any]]  # Application.send

# All in seconds.
READ_TIMEOUT = 1.0  # after which a read goes on without its check or its get
MIN_COVER_TIME = 0.1  # for how long a request may rely on one check, at least and at most
MAX_COVER_TIME = 3.0
STUCK_AFTER = 10.0  # a call ends well before this, unless its event loop has stopped
OUTAGE_INTERVAL = 0.1  # the least time between two checks in an outage
REPORT_INTERVAL = 1.0  # how often a check also reports the local hits, for the console and the metrics
REPORT_DELAY = 5.0  # after which those hits get a check of their own, because carried checks cannot report them

COVER_FACTOR = 10  # a check covers that many times its own duration, so a request spends a tenth of its time on checks
MAX_REPORTED = 100

TIMED_OUT = "no response in time"


@dataclasses.dataclass(slots=True)
class Check:
    """What a node has said about invalidations. It serves the requests that began before it was sent."""

    sent: int  # a tick from before the node made the check
    # A request with this check needs data that is newer than this tick. That is sent, or else the time of a later lock
    # or write, which the check is known to include.
    serial: int
    sent_at: float
    purges: Purges | None = None  # those that have the response; None if the check has failed
    epoch: int = 0
    covers_until: float = 0

    def includes(self, other: Check) -> bool:
        """Report whether data that is as new as this check is new enough for a request with the other one."""
        if self is other:
            return True
        # Responses can overtake each other, so a check that was sent later may have the lower epoch.
        return self.sent >= other.serial and (self.purges is not other.purges or self.epoch >= other.epoch)


class Checks:
    """Makes the checks for all caches of an application, and receives those that other calls have carried.

    Only one call of "check" is in flight at a time. The requests that arrive meanwhile wait for its end. One of them
    then sends the next, which they all share.
    """

    def __init__(self, send: Send, lock: threading.RLock) -> None:
        self.purges: Purges | None = None  # None before the first response
        self.hits: defaultdict[str, int] = defaultdict(int)  # since the last report, by the name of the cache
        self.failing = False  # whether the last check has failed, so that reads do not wait for the next
        # Whether it has failed for another reason than READ_TIMEOUT. If only one node hangs, writes still succeed.
        self.is_down = False
        self._problem = ""  # why it has failed
        self._send = send
        self._lock = lock  # also guards purges and hits
        self._expired = 0  # checks that were sent before this tick cover no request any more
        self._changed = 0  # checks with a lower serial number need a renewal
        self._last = Check(0, 0, -math.inf)  # the latest call that has ended
        self._in_flight: Check | None = None
        self._ended: Future[None] | None = None  # done at the end of that call; made by the first request that waits
        self._sender = 0  # the thread that has sent that call
        self._sent_at = -math.inf  # of the latest call
        self._last_failure = math.inf  # infinite again once the recovery has been logged
        self._next_report = 0.0
        self._all_reported_at = 0.0  # when no hit was last unreported

    def covers(self, check: Check) -> bool:
        """Report whether a request may go on using a check."""
        return check.serial > self._changed and check.sent > self._expired and time.monotonic() < check.covers_until

    def renew(self, check: Check) -> Check | None:
        """Return a check if it covers its request, or a newer one if only a known change has ended its cover."""
        if self.covers(check):
            return check
        with self._lock:
            if not check.purges or check.purges is not self.purges:
                return None
            renewed = Check(check.sent, tick(), check.sent_at, check.purges, check.purges.epoch, check.covers_until)
        return renewed if self.covers(renewed) else None

    def note_change(self, is_known: bool) -> None:
        """Make every request see an invalidation or a write by this process.

        It is known if its own call has carried a check. The requests then need no call.
        """
        with self._lock:
            if is_known:
                self._changed = tick()
            else:
                self._expired = tick()

    def to_carry(self) -> Carried | None:
        """Return a check for a call that is about to be sent, or None if no call can carry one now. It never waits."""
        purges = self.purges
        position = purges and purges.position
        return Carried(position, purges, tick()) if position and not self.failing else None

    def receive(self, carried: Carried | None, serial: int = 0) -> Check | None:
        """Apply the reply to a carried check, and return that check if it counts. Doing so twice does no harm."""
        reply = carried and parse_carried(carried.reply)
        with self._lock:
            if not reply or carried.purges is not self.purges:
                return None
            self.purges.apply(reply)
            is_overdue = self.hits and carried.arrived - self._all_reported_at >= REPORT_DELAY
            if is_overdue:
                run_in_background(self._make)
            if is_overdue or not self.hits:
                self._all_reported_at = carried.arrived
        covers_until = carried.arrived + MIN_COVER_TIME
        return Check(
            carried.sent, serial or carried.sent, carried.arrived, carried.purges, reply["epoch"], covers_until
        )

    def guess(self) -> Check | None:
        """Return a stand-in for the check that a get is about to carry. It is no newer than that check."""
        carried = self.to_carry()
        return carried and Check(carried.sent, carried.sent, 0, carried.purges, carried.purges.epoch)

    def abandon(self) -> Check:
        """Return a failed check for a read whose get has carried one, and has timed out.

        Perhaps only the key's owner hangs. So a check in the background decides whether the caches go off.
        """
        run_in_background(self._make, False)
        serial = tick()
        return Check(serial, serial, time.monotonic())

    def catch_up(self) -> None:
        """Make a check for a write, which waits for it even in an outage. Raise KlatchError if it fails."""
        if not self.next(tick(), insist=True).purges:
            raise KlatchError("unavailable", self._problem, 503)

    def next(self, began: int, insist: bool = False) -> Check:
        """Return a check for a request that began before a tick."""
        arrived = tick()
        while True:
            with self._lock:
                last = self._last
                is_new = last.sent > arrived or (last.sent > began and self.covers(last))
                if is_new and (last.purges or self.is_down or not insist):
                    return last
                if self.failing and not insist:
                    break
                in_flight = self._in_flight
                if in_flight and not self._ended:
                    self._ended = Future()
                ended = self._ended
                # A coroutine may call the synchronous get, while another task on its loop is in aget. That task cannot
                # go on until get returns.
                blocks_sender = self._sender == threading.get_ident() and not current_waiter()
            if not in_flight:
                self._make(is_patient=insist)
            elif blocks_sender or (insist and not wait_for(ended, STUCK_AFTER)):
                self._release(in_flight)
            elif not insist and not wait_for(ended, READ_TIMEOUT):
                self.failing = True
                self._log(TIMED_OUT)
        # In an outage, requests run their loads at once. The checks go on without them, until one succeeds.
        now = time.monotonic()
        if (in_flight := self._in_flight) and now - self._sent_at >= STUCK_AFTER:
            self._release(in_flight)
        if not self._in_flight and now - self._sent_at >= OUTAGE_INTERVAL:
            run_in_background(self._make)
        serial = tick()
        return Check(serial, serial, now, covers_until=now + MIN_COVER_TIME)

    def _make(self, is_patient: bool = True) -> None:
        """Make a check, unless one is in flight."""
        check = Check(0, 0, 0)
        try:
            with self._lock:
                if self._in_flight:
                    return
                self._in_flight = check
                self._sender = threading.get_ident()
                self._sent_at = time.monotonic()
                check.sent_at = self._sent_at
                check.sent = check.serial = tick()
                body = self._body()
            try:
                response = self._send("check", body, limit=math.inf if is_patient else READ_TIMEOUT)
                problem = "" if self._is_valid(response) else "the response to a check is malformed"
            except KlatchError as error:
                problem = str(error)
            with self._lock:
                if self._in_flight is not check:
                    return  # another request has given up on this check, and may have a newer response by now
                if not problem:
                    self._apply(response, check)
                duration = time.monotonic() - check.sent_at
                check.covers_until = check.sent_at + max(MIN_COVER_TIME, min(COVER_FACTOR * duration, MAX_COVER_TIME))
                self.failing = bool(problem)
                self.is_down = self.failing and (is_patient or duration < READ_TIMEOUT)
                self._problem = problem
                self._last = check
        finally:
            self._release(check)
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

    def _release(self, in_flight: Check) -> None:
        with self._lock:
            if self._in_flight is not in_flight:
                return
            ended = self._ended
            self._ended = None
            self._in_flight = None
            if ended:
                ended.set_result(None)

    def _body(self) -> dict[str, Any]:
        body: dict[str, Any] = self.purges.fields.copy() if self.purges else {}
        if self.hits and self._sent_at >= self._next_report:
            self._next_report = self._sent_at + REPORT_INTERVAL
            body["hits"] = {name: self.hits.pop(name) for name in list(self.hits)[:MAX_REPORTED]}
        if not self.hits:
            self._all_reported_at = self._sent_at
        return body

    def _is_valid(self, response: dict[str, Any]) -> bool:
        has_position = isinstance(response.get("epoch"), int) and isinstance(response.get("source"), str)
        return has_position and bool(self.purges or response.get("reset"))

    def _apply(self, response: dict[str, Any], check: Check) -> None:
        purges = Purges() if response.get("reset") else self.purges
        purges.apply(response)
        self.purges = purges
        check.purges = purges
        check.epoch = response["epoch"]
