"""Decides whether an entry has survived the invalidations that the checks have reported."""

import dataclasses
import time
from collections import OrderedDict
from typing import Any

from ..client.connection import is_printable_ascii
from .values import Data

MAX_GENERATIONS = 32_768


@dataclasses.dataclass(slots=True)
class Entry:
    """A cached value."""

    data: Data  # which each caller decodes for itself
    scopes: tuple[str, ...]  # of the cache, the key, and then the tags
    purges: Purges | None  # the only Purges that can judge epoch; None for a value that the process must not keep
    epoch: int  # at which the value was valid
    expires: float  # in time.monotonic()
    overrides: bool = False  # whether it was loaded because the owner's value does not decode in this process

    def time_left(self) -> float:
        return self.expires - time.monotonic()


class Purges:
    """What the checks have reported, since the last one that said "reset". It is not thread-safe.

    Each invalidation raises the store's epoch, which becomes the generation of the invalidated scopes. An entry is
    outdated if one of its scopes has a generation above the entry's epoch. Applying a response thus touches no entry,
    and also covers the entries that are still being fetched or loaded.
    """

    def __init__(self) -> None:
        self.epoch = 0
        # The position is replaced as a whole, so that a call can read it without a lock.
        self.fields: dict[str, Any] = {}  # for the body of a call
        self.position = ""  # for the header of a carried check; empty if no call may carry one
        self._floor = 0  # generations up to this epoch are unknown or forgotten
        self._generations: OrderedDict[str, int] = OrderedDict()  # by scope, roughly the oldest first

    def apply(self, response: dict[str, Any]) -> None:
        """Apply the response to a check."""
        epoch, source = response["epoch"], response["source"]
        if epoch < self.epoch:
            return  # another response has overtaken it, and has said more
        self._record(response)
        # The position comes last. If a signal handler raises an exception, the next check repeats the purges.
        self.epoch = epoch
        self.fields = {"source": source, "epoch": epoch}
        self.position = f"{epoch} {source}" if is_printable_ascii(source) else ""

    def _record(self, response: dict[str, Any]) -> None:
        if response.get("reset") or response.get("everything"):
            self._floor = response["epoch"]
            self._generations.clear()
        for scope, generation in response.get("purged", {}).items():
            self._generations[scope] = generation
            self._generations.move_to_end(scope)
        while len(self._generations) > MAX_GENERATIONS:
            self._floor = max(self._floor, self._generations.popitem(last=False)[1])

    def advance(self, entry: Entry) -> bool:
        """Report whether an entry has survived all known invalidations.

        If so, raise the entry's epoch, so that an entry in use outlives the forgetting of old generations.
        """
        if entry.purges is not self or entry.epoch < self._floor:
            return False
        if entry.epoch < self.epoch:
            if any(self._generations.get(scope, 0) > entry.epoch for scope in entry.scopes):
                return False
            entry.epoch = self.epoch
        return True


def parse_carried(reply: str) -> dict[str, Any] | None:
    """Return the header of a carried check in the form of a check's response, or None if it is missing or malformed."""
    try:
        epoch, source, *purged = reply.split(" ")
        generations = {}
        for pair in purged:
            scope, generation = pair.split("=")
            generations[scope] = int(generation)
        return {"epoch": int(epoch), "source": source, "purged": generations}
    except ValueError:
        return None
