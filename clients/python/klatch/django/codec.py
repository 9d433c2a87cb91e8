"""The stored form of Django's sessions.

With Django's default serializer, each value of a session is stored as plain JSON, which klatch's console can show. With
any other serializer, or if a key or value does not fit the API, the two are serialized and signed together. The
signature is needed because a custom serializer, such as pickle, may run code on loading.
"""

import contextlib
import functools
import json
from typing import Any

from django.conf import settings
from django.core.signing import BadSignature, JSONSerializer, Signer
from django.utils.crypto import constant_time_compare
from django.views.decorators.debug import sensitive_variables

from ..client import to_json
from ..session.codec import SIGNATURE, BaseCodec, is_valid_name

_SALT = "klatch_django"  # part of the stored format
_SIGNED = "$signed"  # a signed item is stored as {"$signed": "its signed text"}


class Codec(BaseCodec):
    """Encodes and decodes sessions with one serializer."""

    def __init__(self, serializer: type) -> None:
        self._serializer = serializer
        self.signature = _signature(settings.SECRET_KEY, serializer)

    @functools.cached_property
    def _signer(self) -> Signer:
        return Signer(salt=_SALT)

    def has_current_key(self, attributes: dict[str, Any]) -> bool:
        """Report whether a session is signed with SECRET_KEY itself, and not with one of SECRET_KEY_FALLBACKS."""
        return constant_time_compare(attributes.get(SIGNATURE, ""), self.signature)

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

    def has_signed_items(self, attributes: dict[str, Any]) -> bool:
        return any(map(_looks_signed, attributes.values()))

    def _stored_key(self, key: Any) -> Any:
        serializer = self._serializer()
        [key] = serializer.loads(serializer.dumps({key: None}))
        return key

    def _is_same(self, value: Any, stored: Any) -> bool:
        if value == stored or not _looks_signed(stored):
            return super()._is_same(value, stored)
        # The encodings differ, but the values may still be equal. For example, the order of a pickled set depends on
        # the process. So decode the stored value, encode it again in this process, and compare with that.
        [item] = self._signer.unsign_object(stored[_SIGNED], self._serializer).items()
        return value == self._encode_item(*item)

    def _encode_item(self, key: Any, value: Any) -> Any:
        if is_valid_name(key):
            # Store None and False as plain JSON, whatever the serializer. An application may log out with
            # session["user_id"] = None. The node treats a change to null or false as a removal, which a concurrent
            # request's save may not overwrite. Inside signed text, the node could not see these values.
            if value is None or value is False:
                return value
            if self._serializer is JSONSerializer and not _looks_signed(value):
                with contextlib.suppress(ValueError):  # Django allows NaN, but JSON does not
                    return value if type(value) is str else json.loads(to_json(value))
        return {_SIGNED: self._signer.sign_object({key: value}, self._serializer)}


@functools.lru_cache(maxsize=16)
@sensitive_variables()
def _signature(secret_key: str | bytes, serializer: type) -> str:
    return Signer(key=secret_key, salt=_SALT).sign_object({}, serializer)


def _looks_signed(value: Any) -> bool:
    return isinstance(value, dict) and _SIGNED in value
