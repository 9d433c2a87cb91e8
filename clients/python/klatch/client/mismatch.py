"""Detects configured nodes that belong to different clusters, and so to different stores."""

import math
from typing import NamedTuple

MEMORY = 10.0  # seconds for which a cluster that the probes have stopped naming is remembered


class _Former(NamedTuple):
    """A cluster that the probes named until one named another."""

    changes: int  # the value of Mismatch.changes after that other probe
    time: float


class Mismatch:
    """Follows the clusters that probes of the configured nodes name. Only `problem` is safe without the caller's lock.

    One change, from cluster X to Y, is harmless: the store was restored, or a DNS name has moved. But if a probe that
    began after Y was seen names X again, both clusters are running. A logout would then reach only one of them.
    """

    def __init__(self) -> None:
        self.changes = 0  # how often a probe has named another cluster than the one before
        self._cluster = ""
        self._node = ""
        self._former: dict[str, _Former] = {}
        self._problem = ""
        self._problem_until = -math.inf

    def problem(self, now: float) -> str:
        """Return the text for the error of all calls, or an empty string if calls may go on."""
        return self._problem if now < self._problem_until else ""

    def record(self, cluster: str, node: str, changes_before: int, now: float) -> None:
        """Record a ready node's cluster. changes_before is the value that `changes` had when the probe began."""
        if self._cluster and cluster != self._cluster:
            self._former = {name: former for name, former in self._former.items() if now - former.time < MEMORY}
            if former := self._former.get(cluster):
                if changes_before < former.changes:
                    return  # a slow response from before the change
                self._problem = (
                    f"{node} and {self._node} are in different clusters, so they share no sessions or logouts. "
                    "List only the nodes of one store."
                )
                self._problem_until = now + MEMORY
            self.changes += 1
            self._former[self._cluster] = _Former(self.changes, now)
        self._cluster = cluster
        self._node = node
