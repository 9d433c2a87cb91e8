"""The addresses of a cluster, which background threads resolve, probe and discover."""

import contextlib
import dataclasses
import functools
import hashlib
import logging
import math
import os
import socket
import ssl
import threading
import time
import weakref
from collections.abc import Callable, Sequence
from typing import Any

from .address import Address, Target, is_ip
from .mismatch import Mismatch
from .pool import Kind

ROUND_INTERVAL = 2.0
# If no probe has finished for this many seconds, the process may have been suspended. Its probe results are then too
# old to show an outage, so calls stop failing fast.
STALE_AFTER = 10.0

logger = logging.getLogger("klatch")


@dataclasses.dataclass(frozen=True)
class Settings:
    urls: Sequence[str]
    token: str = dataclasses.field(repr=False)
    ca: str | None
    timeout: float
    discovery: bool


class Cluster:
    """The addresses of a cluster. It is thread-safe. Its lists are replaced, never changed, so readers need no lock."""

    def __init__(self, settings: Settings) -> None:
        self.addresses: list[Address] = []
        self._settings = settings
        self._configured = [Target.of_url(url) for url in settings.urls]
        self._learned: list[Target] = []
        secure = settings.ca or any(target.scheme == "https" for target in self._configured)
        self._tls = ssl.create_default_context(cafile=settings.ca or None) if secure else None
        self._lock = threading.Lock()
        # The targets with a running lookup, and the addresses with a running probe.
        self._in_flight: set[Target | Address] = set()
        self._finished = threading.Condition(self._lock)
        # The targets and addresses whose first lookup or probe has finished.
        self._checked: weakref.WeakSet[Target | Address] = weakref.WeakSet()
        self._discovery_due = settings.discovery
        self._announced = False
        self._mismatch = Mismatch()
        # When a probe names a second cluster, all configured addresses are probed again at once, to find out whether
        # the first is still there. _doubt is Mismatch.changes at that moment, and _probed has its value at the start of
        # each address's last finished probe.
        self._doubt = 0
        self._probed: weakref.WeakKeyDictionary[Address, int] = weakref.WeakKeyDictionary()
        self._may_doubt = True  # once in each round, so that no node can cause a busy loop of probes
        self._down_since = math.inf
        self._last_result = -math.inf
        self._started = False
        self._closed = threading.Event()
        self._pid = os.getpid()

    @property
    def inherited(self) -> bool:
        """Whether this is a forked child's copy of an object that the parent process has made.

        Under gevent, the parent's calls and probes keep running in the child. They check this property, and stop.
        """
        return os.getpid() != self._pid

    @property
    def available(self) -> bool:
        return any(address.ready for address in self.addresses)

    @property
    def is_failing(self) -> bool:
        """Whether every address has failed its last probe."""
        addresses = self.addresses
        return bool(addresses) and all(address.state in ("not-ready", "unreachable") for address in addresses)

    @property
    def mismatch(self) -> str:
        """Why all calls must fail, if the configured nodes keep naming different clusters, or else an empty string."""
        return self._mismatch.problem(time.monotonic())

    @property
    def is_surveyed(self) -> bool:
        """Whether the probes have had the chance to show that the configured nodes are in different clusters."""
        with self._lock:
            return all(target in self._checked for target in self._configured) and not self._unsurveyed()

    @property
    def down(self) -> bool:
        """Whether calls should fail fast, because no address has been ready for the timeout, or several nodes hang."""
        now = time.monotonic()
        if self._down_since == math.inf or now - self._last_result >= STALE_AFTER:
            return False
        return now - self._down_since >= self._settings.timeout or self._several_nodes_hang()

    def _several_nodes_hang(self) -> bool:
        """Report whether there are several nodes, and none has ever responded or refused a connection.

        If so, calls fail fast before the whole timeout has passed. Gunicorn may replace a worker every few requests,
        and each new worker would otherwise wait that long to learn of the outage.

        One silent node is not enough, because a restarting node opens its port before it responds. One IPv4 and one
        IPv6 address are not enough either, because they may belong to the same node.
        """
        addresses = self.addresses
        if not all(address.silent for address in addresses) or not all(target.ips for target in self._configured):
            return False
        return len({address.endpoint for address in addresses}) > len({":" in address.ip for address in addresses})

    def candidates(self, key: str) -> list[Address]:
        """Return the addresses that a call may try, the best first.

        Unreachable addresses are left out, unless all addresses are unreachable.
        """
        usable = [address for address in self.addresses if address.usable]
        reachable = [address for address in usable if address.state != "unreachable"]
        return sort_addresses(reachable or usable, key)

    def call_succeeded(self) -> None:
        """Note that a node has served a call.

        Calls fail fast once no probe has found a ready node for a while, counted from _down_since. A successful call
        shows that a node is back, although no probe has noticed yet. So if that count is running, restart it.
        """
        if self._down_since < math.inf:
            with self._lock:
                self._down_since = max(self._down_since, time.monotonic())

    def problems(self) -> list[str]:
        """Describe each URL that has no ready address."""
        problems = []
        for target in self._configured:
            own = [address for address in self.addresses if address.target is target]
            if not any(address.ready for address in own):
                problems.append(f"{target.key}: {own[0].cause if own else target.cause}")
        return problems

    def start(self) -> None:
        """Start the periodic lookups and probes, if they are not running yet. They use daemon threads."""
        if self._started:
            return
        with self._lock:
            if self._started:
                return
            threading.Thread(target=self._run, name="klatch-cluster", daemon=True).start()
            self._started = True
        self.refresh()

    def refresh(self) -> None:
        """Start a round of lookups and probes."""
        with self._lock:
            self._discovery_due = self._settings.discovery
            self._may_doubt = True
            # Each finished probe calls _track_outage. Call it here too, because if the first DNS lookup hangs, there is
            # no address to probe, and the outage would go unnoticed.
            self._track_outage(time.monotonic())
            self._update_addresses()
            for target in self._configured + self._learned:
                self._start_lookup(target)
        self.probe_all()
        for address in self.addresses:
            address.pool.close_idle(expired_only=True)

    def probe_all(self) -> None:
        """Start a probe of each address that has none in flight."""
        with self._lock:
            for address in self.addresses:
                self._start(address, self._probe)

    def drop_connections(self) -> None:
        """Close all connections that calls use. The calls in flight retry on new ones."""
        for address in self.addresses:
            address.pool.abort(Kind.ORDINARY)
            address.pool.abort(Kind.LOCK_WAIT)
            address.pool.close_idle()

    def settle(self, timeout: float) -> None:
        """Wait until no lookup, probe or dial is in flight, for at most timeout seconds."""
        deadline = time.monotonic() + timeout
        with self._lock:
            self._finished.wait_for(lambda: not self._in_flight, timeout)
        for address in self.addresses:
            address.pool.settle(deadline - time.monotonic())

    def close(self) -> None:
        """End the periodic lookups and probes, and close each connection once it is idle."""
        with self._lock:
            self._closed.set()
        for address in self.addresses:
            address.pool.close()

    def _run(self) -> None:
        while not self._closed.wait(ROUND_INTERVAL) and not self.inherited:
            self.refresh()

    def _run_step(self, subject: Target | Address, step: Callable[[Any], None]) -> None:
        try:
            step(subject)
            self._checked.add(subject)
            self._announce()
        finally:
            with self._lock:
                self._in_flight.remove(subject)
                if subject in self._probed and subject in self._unsurveyed() and not self.inherited:
                    self._start(subject, self._probe)  # the doubt arose during its probe
                self._finished.notify_all()

    def _resolve(self, target: Target) -> None:
        try:
            results = socket.getaddrinfo(target.hostname, target.port, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            target.cause = str(error)
            return
        with self._lock:
            target.ips = sorted({sockaddr[0] for *_, sockaddr in results})
            self._update_addresses()

    def _probe(self, address: Address) -> None:
        began = time.monotonic()
        was_ready = address.state == "ready"
        changes_before = self._mismatch.changes
        address.probe()
        with self._lock:
            if self._closed.is_set() or self.inherited or address not in self.addresses:
                return
            self._track_outage(began)
            new_mismatch = self._compare_cluster(address, changes_before)
            # Fetch the member list once in each round of probes, from one of the healthiest addresses. Among those, use
            # the one whose probe finishes first, so that a slow node does not delay discovery.
            discover = self._discovery_due and self._is_best_source(address)
            if discover:
                self._discovery_due = False
        if self._announced and (address.state == "ready") != was_ready:
            self._log_change(address)
        if new_mismatch:
            logger.error("klatch: %s", new_mismatch)
        if discover:
            self._discover(address)

    def _is_best_source(self, address: Address) -> bool:
        best = min(((other.rank, other.learned) for other in self.addresses if other.usable), default=None)
        return address.usable and address.state != "unreachable" and (address.rank, address.learned) == best

    def _discover(self, source: Address) -> None:
        try:
            members = source.members()
        except OSError:
            # Keep the known members, and let the next probe that finishes try again. Nothing is logged: if the cause is
            # a wrong token, the application's own calls fail and report it.
            self._discovery_due = True
            return
        listed = []
        for fields in members:
            with contextlib.suppress(ValueError):  # skip a malformed entry, and still use the other members
                listed.append(source.target.member(fields))
        with self._lock:
            known = {target.key: target for target in self._learned}
            self._learned = [known.get(target.key, target) for target in listed]
            self._update_addresses()
            for target in self._learned:
                if target.key not in known:
                    self._start_lookup(target)

    def _announce(self) -> None:
        """Log which nodes are ready, once, when all have had their first probe."""
        with self._lock:
            checked = all(subject in self._checked for subject in [*self._configured, *self.addresses])
            if self._announced or self._closed.is_set() or not checked:
                return
            self._announced = True
        ready = ", ".join(str(address) for address in self.addresses if address.ready)
        problems = self.problems()
        level = logging.WARNING if problems else logging.INFO
        logger.log(level, "klatch: ready nodes: %s", "; ".join([ready or "none", *problems]))

    def _log_change(self, address: Address) -> None:
        if address.state != "ready":
            logger.warning("klatch: node %s is %s: %s", str(address), address.state.replace("-", " "), address.cause)
        else:
            logger.info("klatch: node %s is ready", str(address))

    # The caller of each method below must hold self._lock.

    def _compare_cluster(self, address: Address, changes_before: int) -> str:
        """Record the result of a probe. If it is the first to show different clusters, return the text to log."""
        self._probed[address] = changes_before
        if not address.ready or address.learned or not address.cluster:
            return ""
        was_known = bool(self.mismatch)
        self._mismatch.record(address.cluster, str(address), changes_before, time.monotonic())
        if self.mismatch:
            return "" if was_known else self.mismatch
        if self._may_doubt and self._doubt < self._mismatch.changes:
            self._may_doubt = False
            self._doubt = self._mismatch.changes
            for other in self._unsurveyed():
                self._start(other, self._probe)
        return ""

    def _unsurveyed(self) -> list[Address]:
        """Return the configured addresses that have had no probe, or none since a second cluster was seen."""
        return [other for other in self.addresses if not other.learned and self._probed.get(other, -1) < self._doubt]

    def _start_lookup(self, target: Target) -> None:
        if is_ip(target.hostname):
            self._checked.add(target)
        else:
            self._start(target, self._resolve)

    def _start(self, subject: Target | Address, step: Callable[[Any], None]) -> None:
        if self._closed.is_set() or subject in self._in_flight:
            return
        try:
            threading.Thread(target=self._run_step, args=[subject, step], name="klatch-probe", daemon=True).start()
        except RuntimeError:
            return  # the process is exiting, or is out of threads; the next round tries again
        self._in_flight.add(subject)

    def _update_addresses(self) -> None:
        if self._closed.is_set():
            return
        previous = {(address.target, address.ip): address for address in self.addresses}
        configured = {(ip, target.port) for target in self._configured for ip in target.ips}
        self.addresses = [
            previous.pop((target, ip), None) or Address(target, ip, self._settings.token, self._tls)
            for target in self._configured + self._learned
            for ip in target.ips
            if not target.learned or (ip, target.port) not in configured
        ]
        for address in previous.values():
            address.pool.close()
        for address in self.addresses:
            if address not in self._checked:
                self._start(address, self._probe)

    def _track_outage(self, began: float) -> None:
        """Update the time since which no address has been ready, after a probe that started at began."""
        now = time.monotonic()
        if self.available:
            self._down_since = math.inf
        elif now - min(began, self._last_result) >= STALE_AFTER:
            self._down_since = now
        elif self._down_since == math.inf:
            self._down_since = began
        self._last_result = now


def sort_addresses(addresses: list[Address], key: str) -> list[Address]:
    """Sort addresses for a call, the best first, as in "Choosing an address" of docs/contributing/clients.md."""

    def order(address: Address) -> tuple[object, ...]:
        return address.rank, not address.local, -_score((address.id or address.endpoint) + key), not address.learned

    return sorted(addresses, key=order) if len(addresses) > 1 else addresses


@functools.lru_cache(32)  # all calls of an application's caches have one key
def _score(text: str) -> int:
    return int.from_bytes(hashlib.sha256(text.encode()).digest())
