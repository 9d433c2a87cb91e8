"""Decides whether an entry has survived the invalidations that the checks have reported."""

import dataclasses
import time
from collections import OrderedDict
from typing import Any

from .values import Data

MAX_GENERATIONS = 32_768


@dataclasses.dataclass(slots=True)
class Entry:
    """A cached value."""

    data: Data  # which each caller decodes for itself
    scopes: tuple[str, ...]  # of the cache, the key, and then the tags
    purges: "Purges | None"  # the only Purges that can judge epoch; None for a value that the process must not keep
    epoch: int  # at which the value was valid
    expires: float  # in time.monotonic()

    def time_left(self) -> float:
        return self.expires - time.monotonic()


class Purges:
    """What the checks have reported, since the last one that said "reset". It is not thread-safe.

    Each invalidation raises the store's epoch, which becomes the generation of the invalidated scopes. An entry is
    outdated if one of its scopes has a generation above the entry's epoch. Applying a response thus touches no entry,
    and also covers the entries that are still being fetched or loaded.
    """

    def __init__(self) -> None:
        self.source = ""  # names the node that the epoch comes from
        self.epoch = 0
        self._floor = 0  # generations up to this epoch are unknown or forgotten
        self._generations: OrderedDict[str, int] = OrderedDict()  # by scope, roughly the oldest first
        self._unstored: frozenset[str] = frozenset()  # the scopes whose invalidation has failed, and has no generation

    def apply(self, response: dict[str, Any]) -> None:
        if response.get("reset") or response.get("everything"):
            self._floor = response["epoch"]
            self._generations.clear()
        for scope, generation in response.get("purged", {}).items():
            self._generations[scope] = generation
            self._generations.move_to_end(scope)
        while len(self._generations) > MAX_GENERATIONS:
            self._floor = max(self._floor, self._generations.popitem(last=False)[1])
        self._unstored = frozenset(response.get("unstored", ()))
        # The position comes last. If a signal handler raises an exception above, the next check repeats the purges.
        self.epoch = response["epoch"]
        self.source = response["source"]

    def is_unstored(self, entry: Entry) -> bool:
        return not self._unstored.isdisjoint(entry.scopes)

    def advance(self, entry: Entry) -> bool:
        """Report whether an entry has survived all known invalidations.

        If so, raise the entry's epoch, so that an entry in use outlives the forgetting of old generations.
        """
        if entry.purges is not self or entry.epoch < self._floor:
            return False
        if self._unstored and self.is_unstored(entry):
            return False
        if entry.epoch < self.epoch:
            if any(self._generations.get(scope, 0) > entry.epoch for scope in entry.scopes):
                return False
            entry.epoch = self.epoch
        return True
