"""The stored form of the sessions of Flask and Starlette."""

import contextlib
import functools
import hmac
import json
from collections.abc import Sequence
from typing import Any, Protocol

from ..client import to_json
from ..session.codec import SIGNATURE, BaseCodec, is_valid_name

# An item whose key or value the API would refuse, such as NaN, is stored as {"$item": "the serializer's text"}.
_ITEM = "$item"
_PLAIN = (str, int, bool, type(None))


class Serializer(Protocol):
    """Converts values to and from JSON text."""

    def dumps(self, value: Any, /) -> str: ...

    def loads(self, text: str, /) -> Any: ...


class Codec(BaseCodec):
    """Stores each value of a session as the JSON that the serializer produces.

    secret_keys has the application's current secret key, followed by older ones that are still accepted.
    """

    def __init__(self, secret_keys: Sequence[str | bytes], serializer: Serializer = json) -> None:
        self._signatures = [_signature(key) for key in secret_keys]
        self._serializer = serializer
        self.signature = self._signatures[0]

    def has_current_key(self, attributes: dict[str, Any]) -> bool:
        return attributes.get(SIGNATURE) == self.signature

    def decode(self, attributes: dict[str, Any]) -> dict[str, Any] | None:
        """Return the session, or None if it belongs to another secret key."""
        # This comparison need not take constant time, because the signature comes from a node, and not from the
        # visitor.
        if attributes.get(SIGNATURE) not in self._signatures:
            return None
        data = {}
        for name, value in attributes.items():
            if type(value) in _PLAIN:
                if name != SIGNATURE:
                    data[name] = value
            elif _is_wrapped(value):
                data |= self._serializer.loads(value[_ITEM])
            else:
                data[name] = value if self._serializer is json else self._serializer.loads(to_json(value))
        return data

    def _stored_key(self, key: Any) -> Any:
        [key] = self._serializer.loads(self._serializer.dumps({key: None}))
        return key

    def _encode_item(self, key: Any, value: Any) -> Any:
        if is_valid_name(key) and not _is_wrapped(value):
            if type(value) in _PLAIN:
                return value
            text = self._serializer.dumps(value)
            with contextlib.suppress(ValueError):
                return _parse_strictly(text)
        return {_ITEM: self._serializer.dumps({key: value})}


def _refuse(constant: str) -> None:
    raise ValueError(f"Python allows {constant}, but JSON does not")


_parse_strictly = json.JSONDecoder(parse_constant=_refuse).decode


def _is_wrapped(value: Any) -> bool:
    return isinstance(value, dict) and _ITEM in value


@functools.lru_cache(maxsize=16)
def _signature(secret_key: str | bytes) -> str:
    key = secret_key.encode() if isinstance(secret_key, str) else secret_key
    return hmac.new(key, b"klatch.session", "sha256").hexdigest()[:32]
