"""Conversion between a session's dictionary and klatch's attributes.

An "item" is one key of that dictionary with its value. Each item is stored as one attribute, so that concurrent
requests can change different items.
"""

import abc
import hashlib
from collections.abc import Iterable
from typing import Any

from ..client import to_json

# This attribute ties a session to the application's secret key, such as SECRET_KEY. As in the frameworks' own stores,
# changing that key ends all sessions, and one application cannot use the sessions of another.
SIGNATURE = "$signature"

_MAX_NAME_BYTES = 256


class BaseCodec(abc.ABC):
    """Maps a session's keys to attribute names, and finds what has changed. A subclass encodes the values."""

    signature: str  # the value of SIGNATURE for the application's current secret key

    @abc.abstractmethod
    def has_current_key(self, attributes: dict[str, Any]) -> bool:
        """Report whether a session was saved with the application's current secret key, and not with a fallback."""

    @abc.abstractmethod
    def _stored_key(self, key: Any) -> Any:
        """Return a key as the next request will see it. For example, JSON turns 1 into "1"."""

    @abc.abstractmethod
    def _encode_item(self, key: Any, value: Any) -> Any:
        """Return a value in the form in which it is stored.

        The result must be a copy, because the application may later change the original in place.
        """

    def has_signed_items(self, attributes: dict[str, Any]) -> bool:
        """Report whether any attribute other than SIGNATURE is signed with the application's secret key."""
        return False

    def name(self, key: Any) -> str:
        """Return the name of the attribute for a key of the session."""
        if not isinstance(key, str):
            key = self._stored_key(key)
        return key if is_valid_name(key) else "$" + hashlib.sha256(ascii(key).encode()).hexdigest()

    def names(self, keys: Iterable[Any]) -> set[str]:
        """Return the attribute names for keys. Skip a key that the serializer refuses, since no session can have it."""
        names = set()
        for key in keys:
            try:
                names.add(self.name(key))
            except Exception:  # a serializer may raise anything
                continue
        return names

    def encode(self, data: dict[Any, Any]) -> dict[str, Any]:
        """Return the attributes for a session. Raise what the serializer raises."""
        attributes = {self.name(key): self._encode_item(key, value) for key, value in data.items()}
        attributes[SIGNATURE] = self.signature
        return attributes

    def diff(
        self, stored: dict[str, Any], data: dict[Any, Any], written: set[str], used: set[str] | None
    ) -> dict[str, Any]:
        """Return the body of a save that turns the attributes in stored into data.

        written has the attribute names that the request has assigned or deleted. They are always saved. used has the
        names whose values the application has got from the session, or is None for all names. They are saved only if
        the value differs from the stored one, as after a change in place.

        Attributes in neither set are not even compared. A serializer may encode an unchanged value differently each
        time, and writing that value back would undo another request's change.
        """
        keys = {self.name(key): key for key in data}
        if used is None:
            used = (keys.keys() | stored.keys()) - {SIGNATURE}
        attributes = {}
        deleted = []
        for name in sorted(written | used):
            if name not in keys:
                if name in written or name in stored:
                    deleted.append(name)
                continue
            key = keys[name]
            value = self._encode_item(key, data[key])
            if name not in stored or not self._is_same(value, stored[name]):
                attributes[name] = value
            elif name in written:
                # The request has assigned a value equal to the stored one. Send the stored encoding: the node compares
                # values byte for byte, and would take another encoding for a change.
                attributes[name] = stored[name]
        return {"attributes": attributes, "delete": deleted}

    def is_stored(self, stored: dict[str, Any], key: Any, value: Any) -> bool:
        """Report whether the attributes in stored have this key with an equal value."""
        try:
            return self._is_same(self._encode_item(key, value), stored[self.name(key)])
        except Exception:  # the item is absent, or the serializer refuses it
            return False

    def _is_same(self, value: Any, stored: Any) -> bool:
        if value != stored:
            return False
        return isinstance(value, str) or to_json(value) == to_json(stored)  # in Python, 1 == True


def is_valid_name(key: Any) -> bool:
    return (
        isinstance(key, str)
        and key.isprintable()
        and "\N{REPLACEMENT CHARACTER}" not in key
        and not key.startswith("$")
        and len(key.encode()) <= _MAX_NAME_BYTES
    )
