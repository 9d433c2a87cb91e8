"""Conversion between a session's dictionary and klatch's attributes.

Each item is one attribute, so that concurrent requests can change different items. With Django's default serializer, it
is plain JSON, which the console can show. Anything else is signed, because a custom serializer may run code on loading.
"""

import contextlib
import functools
import hashlib
import json
from typing import Any

from django.conf import settings
from django.core.signing import BadSignature, JSONSerializer, Signer
from django.utils.crypto import constant_time_compare
from django.views.decorators.debug import sensitive_variables

from .client import to_json

# This attribute ties a session to SECRET_KEY. As in the database engine, a new key ends all sessions, and an
# application cannot use those of another.
SIGNATURE = "$signature"

_SALT = "klatch_django"
_SIGNED = "$signed"  # the only member of an object that wraps a signed item
_MAX_NAME_BYTES = 256

# Attributes in an immutable form, which reveals later changes in place: a string as it is, and anything else as JSON.
Snapshot = dict[str, str | bytes]


class Codec:
    """Encodes and decodes sessions with one serializer."""

    def __init__(self, serializer: type) -> None:
        self._serializer = serializer
        self._signature = _signature(settings.SECRET_KEY, serializer)

    @functools.cached_property
    def _signer(self) -> Signer:
        return Signer(salt=_SALT)

    def has_current_key(self, attributes: dict[str, Any]) -> bool:
        """Report whether a session is signed with SECRET_KEY itself, and not with one of SECRET_KEY_FALLBACKS."""
        return constant_time_compare(attributes.get(SIGNATURE, ""), self._signature)

    def name(self, key: Any) -> str:
        """Return the name of the attribute for a key of the session."""
        if not isinstance(key, str):  # JSON turns 1 into "1"
            serializer = self._serializer()
            [key] = serializer.loads(serializer.dumps({key: None}))
        return key if _is_valid_name(key) else "$" + hashlib.sha256(ascii(key).encode()).hexdigest()

    def encode(self, data: dict[Any, Any]) -> Snapshot:
        """Return the attributes for a session. Raise what the serializer raises."""
        snapshot = {self.name(key): self._encode_item(key, value) for key, value in data.items()}
        snapshot[SIGNATURE] = self._signature
        return snapshot

    def decode(self, attributes: dict[str, Any]) -> dict[Any, Any]:
        """Return the session. Raise BadSignature, or what the serializer raises."""
        if SIGNATURE not in attributes:
            raise BadSignature("the session is not from Django")
        if not self.has_current_key(attributes):
            self._signer.unsign_object(attributes[SIGNATURE], self._serializer)
        data: dict[Any, Any] = {}
        for name, value in attributes.items():
            if _looks_signed(value):
                data |= self._signer.unsign_object(value[_SIGNED], self._serializer)
            elif name != SIGNATURE:
                data[name] = value
        return data

    def snapshot(self, attributes: dict[str, Any]) -> Snapshot | None:
        """Return what encode gives for a stored session, or None if it is corrupt or needs to be signed anew."""
        try:
            return self.encode(self.decode(attributes)) if self.has_current_key(attributes) else None
        except Exception:  # a serializer may raise anything
            return None

    def _encode_item(self, key: Any, value: Any) -> str | bytes:
        if self._serializer is JSONSerializer and _is_valid_name(key) and not _looks_signed(value):
            if type(value) is str:
                return value
            with contextlib.suppress(ValueError):  # Django allows NaN, but JSON does not
                return to_json(value).encode()
        return to_json({_SIGNED: self._signer.sign_object({key: value}, self._serializer)}).encode()


def diff(before: Snapshot | None, after: Snapshot, always: set[str]) -> dict[str, Any]:
    """Return the API's change from before to after, which also sets or deletes the names in always.

    If before is None, the change replaces all attributes.
    """
    if before is None:
        return diff({}, after, set()) | {"clear": True}
    return {
        "delete": sorted((before.keys() | always) - after.keys()),
        "attributes": {
            name: json.loads(value) if isinstance(value, bytes) else value
            for name, value in after.items()
            if name in always or value != before.get(name)
        },
    }


@functools.lru_cache(maxsize=16)
@sensitive_variables()
def _signature(secret_key: str | bytes, serializer: type) -> str:
    return Signer(key=secret_key, salt=_SALT).sign_object({}, serializer)


def _is_valid_name(key: Any) -> bool:
    return (
        isinstance(key, str)
        and key.isprintable()
        and "\N{REPLACEMENT CHARACTER}" not in key
        and not key.startswith("$")
        and len(key.encode()) <= _MAX_NAME_BYTES
    )


def _looks_signed(value: Any) -> bool:
    return isinstance(value, dict) and _SIGNED in value
