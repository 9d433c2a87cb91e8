"""The steps of "Saving" in docs/contributing/clients.md."""

import functools
import json
from collections.abc import Callable
from typing import Any, Self

from ..client.errors import KlatchError

Fields = dict[str, Any]  # a JSON object of the API

# A request that has read more keys than this counts as having read all, because the nodes limit the list's size.
MAX_READS = 1000


class Snapshot:
    """The attributes that a request has loaded, plus its own saved writes."""

    def __init__(self, version: str, body: bytes) -> None:
        """Make a snapshot from the body of a node's response to a read or to a lock request."""
        self.dropped = False  # whether the node has dropped the most recent save, because it lost a race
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
        """The last stored version that was equal to the snapshot.

        It does not advance when a save merges with another request's changes, because the snapshot lacks those.
        """
        return self._versions["version"]

    @functools.cached_property
    def attributes(self) -> Fields:
        """The attributes as they were loaded or saved.

        They are parsed from the response a second time, so that they share no list or dictionary with the data, which
        the application may change in place.
        """
        fields = json.loads(self._body)
        return fields.get("session", fields)["attributes"]

    def save(self, send: Callable[[Fields], Fields], change: Fields, common: Fields) -> None:
        """Save a change, and include it in the snapshot unless the node drops it.

        The first call leaves out the snapshot's attributes. If another request has saved meanwhile, the node responds
        with "snapshot-outdated", and a second call sends them.

        common has the fields of the API's snapshot that both calls send. send makes one call with the given body, and
        returns the body of the response.
        """
        try:
            result = send(change | {"snapshot": self._versions | common})
        except KlatchError as error:
            if error.code != "snapshot-outdated":
                raise
            result = send(change | {"snapshot": self.in_full() | common})
        self._versions = result["snapshot"]
        self.dropped = result["outcome"] == "dropped"
        if not self.dropped:
            self.attributes = apply_change(self.attributes, change)

    def in_full(self) -> Fields:
        """Return the fields of the API's snapshot that have the versions and the attributes."""
        return self._versions | {"attributes": self.attributes}

    def equals(self, attributes: Fields) -> bool:
        """Report whether attributes equal the snapshot's. They are compared as JSON, because in Python, 1 == True."""
        return json.dumps(sorted(attributes.items())) == json.dumps(sorted(self.attributes.items()))

    def agrees_on(self, name: str, attributes: Fields) -> bool:
        """Report whether the attribute name is present, with the same value, both in attributes and in the snapshot."""
        if name not in attributes or name not in self.attributes:
            return False
        return json.dumps(attributes[name]) == json.dumps(self.attributes[name])

    def start_request(self) -> None:
        """Let the next save count as the first of a new request, which has loaded this snapshot."""
        self._versions = {"version": self.version}


def apply_change(attributes: Fields, change: Fields) -> Fields:
    """Return what the attributes are after a save with the body change."""
    kept = {} if change.get("clear") else dict(attributes)
    for name in change.get("delete", []):
        kept.pop(name, None)
    return kept | change["attributes"]
