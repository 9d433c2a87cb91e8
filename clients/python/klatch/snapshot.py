"""The steps of "Saving" in docs/reference/clients.md."""

import functools
import json
from collections.abc import Callable
from typing import Any, Self

from .errors import KlatchError

Fields = dict[str, Any]  # a JSON object of the API

MAX_READS = 1000  # more names count as a read of everything, because the nodes limit the size of a snapshot


class Snapshot:
    """The attributes that a request has loaded, plus its own saved writes."""

    def __init__(self, version: str, body: bytes) -> None:
        """body is that of the response to a read or to a lock request."""
        self.dropped = False  # whether the last save was
        self._versions = {"version": version}
        self._body = body

    @classmethod
    def of_new_session(cls, version: str, attributes: Fields) -> Self:
        """Return the snapshot of a request that has just created its session."""
        snapshot = cls(version, b"")
        snapshot._versions["saved"] = version
        snapshot.attributes = attributes
        return snapshot

    @property
    def version(self) -> str:
        """The last stored version that was equal to the snapshot. A save that merges with another leaves it behind."""
        return self._versions["version"]

    @functools.cached_property
    def attributes(self) -> Fields:
        """The stored values. They are parsed again, because the application may have changed a loaded list in place."""
        fields = json.loads(self._body)
        return fields.get("session", fields)["attributes"]

    def save(
        self, send: Callable[[Fields], Fields], change: Fields, common: Fields, describe: Callable[[], Fields]
    ) -> None:
        """Save a change, and include it in the snapshot unless the node drops it.

        send makes one call with a body, and returns that of the response. common has the snapshot's fields for both
        steps. describe returns those that say what the request has read, if another request has interfered.
        """
        try:
            result = send(change | {"snapshot": self._versions | common})
        except KlatchError as error:
            if error.code != "snapshot-outdated":
                raise
            result = send(change | {"snapshot": self.in_full() | common | describe()})
        self._versions = result["snapshot"]
        self.dropped = result["outcome"] == "dropped"
        if not self.dropped:
            self.attributes = apply_change(self.attributes, change)

    def in_full(self) -> Fields:
        """Return the fields of the API's snapshot that have the versions and the attributes."""
        return self._versions | {"attributes": self.attributes}

    def equals(self, attributes: Fields) -> bool:
        """Report whether these are the snapshot's attributes. They are compared as JSON, in which 1 is not true."""
        return json.dumps(sorted(attributes.items())) == json.dumps(sorted(self.attributes.items()))

    def start_request(self) -> None:
        """Let the next save count as the first of a new request, which has loaded this snapshot."""
        self._versions = {"version": self.version}


def apply_change(attributes: Fields, change: Fields) -> Fields:
    """Return the attributes after one of the API's changes."""
    kept = {} if change.get("clear") else dict(attributes)
    for name in change.get("delete", []):
        kept.pop(name, None)
    return kept | change["attributes"]
