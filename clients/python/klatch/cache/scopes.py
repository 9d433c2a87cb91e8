"""Scopes and signatures.

A scope is a hash that stands for what an invalidation can name: a whole cache, a key or a tag. Nodes see only scopes.
"""

import base64
import functools
import hashlib
import hmac
import json
import unicodedata
from collections.abc import Callable, Hashable, Iterable
from datetime import UTC, date, datetime
from decimal import MAX_EMAX, MAX_PREC, MIN_EMIN, Context, Decimal
from enum import Enum
from uuid import UUID

MAX_NAME_BYTES = 128
SCOPE_LENGTH = 22
SIGNATURE_BYTES = 32
RECENT_KEYS = 2048  # whose hashes are kept, because a read or a write needs them several times

Key = str | int | float | Decimal | UUID | date | Enum | None | tuple["Key", ...]
Name = Hashable  # the normal form of a Key; see name_of

_EXACT = Context(prec=MAX_PREC, Emax=MAX_EMAX, Emin=MIN_EMIN, traps=[])


def name_of(key: Key) -> Name:
    """Return the normal form of a key or tag. 7 and "7" are the same, since one may be from a row and one from a URL.

    Raise TypeError for other objects, whose str() may change, or be the same for two of them.
    """
    if type(key) is str or key is None:
        return key
    if isinstance(key, Enum):  # a row has its value
        return name_of(key.value)
    if isinstance(key, str):
        return key
    if isinstance(key, datetime):  # one instant is one key, in whichever zone
        return (key if key.utcoffset() is None else key.astimezone(UTC)).isoformat()
    if isinstance(key, int | UUID | date):
        return str(key)
    if isinstance(key, float | Decimal):  # equal numbers are one key, such as 7, 7.0 and Decimal("7.00")
        number = _EXACT.plus(_EXACT.normalize(Decimal(float.__repr__(key)) if isinstance(key, float) else key))
        return format(number, "f" if abs(number.adjusted()) < 1000 else "e")
    if isinstance(key, tuple):
        return tuple(map(name_of, key))
    raise TypeError(
        f"a key or tag must be a str, a number, a UUID, a date, a datetime, an Enum, None or a tuple of those, "
        f"not {type(key).__name__}. Convert it to text. In a decorated function, @cached(key=...) can do that, or can "
        "leave out an argument that does not affect the result."
    )


def check_name(what: str, name: str) -> None:
    """Raise ValueError if the nodes would refuse this name of an application or a cache."""
    is_text = isinstance(name, str) and not any(unicodedata.category(character) in ("Cc", "Cs") for character in name)
    if not is_text or not 0 < len(name.encode()) <= MAX_NAME_BYTES:
        raise ValueError(f"{what} must be a string of 1 to {MAX_NAME_BYTES} bytes, without control characters")


class Scopes:
    """Computes the scopes of one cache, and signs its values."""

    def __init__(self, application: str, cache: str, get_secret: Callable[[], str | bytes]) -> None:
        self._prefix = f"{application}\0{cache}\0".encode()
        self._get_secret = get_secret
        self.all = _scope(self._hash(b"", ""))
        self._identify = functools.lru_cache(RECENT_KEYS)(self._hash_and_scope)

    def of_key(self, name: Name) -> str:
        return self._identify(name)[1]

    def of_tags(self, tags: Iterable[Key] | None) -> tuple[str, ...]:
        if isinstance(tags, str):
            raise TypeError("tags must be a list, and not one string")
        return tuple(_scope(self._hash(b"t", name_of(tag))) for tag in (() if tags is None else tags))

    def sign(self, name: Name, data: bytes) -> bytes:
        """Return a key's pickle with its signature. Unpickling runs code, so no node or token is trusted with that."""
        return self._signature(name, data) + data

    def verify(self, name: Name, signed: bytes) -> bytes | None:
        """Return the pickle, or None unless this application has signed it for this cache and key."""
        data = signed[SIGNATURE_BYTES:]
        return data if hmac.compare_digest(signed[:SIGNATURE_BYTES], self._signature(name, data)) else None

    def _signature(self, name: Name, data: bytes) -> bytes:
        # Unlike hmac.digest, this keeps the GIL for a small value, so a bulk call does not queue for it at each key.
        signer = _signer_for(self._get_secret()).copy()
        signer.update(self._identify(name)[0])
        signer.update(data)
        return signer.digest()

    def _hash_and_scope(self, name: Name) -> tuple[bytes, str]:
        digest = self._hash(b"k", name)
        return digest, _scope(digest)

    def _hash(self, kind: bytes, name: Name) -> bytes:
        # No text in UTF-8 has the byte 0xff, so a tuple cannot share its value with a string.
        text = name.encode(errors="surrogatepass") if isinstance(name, str) else b"\xff" + json.dumps(name).encode()
        return hashlib.sha256(self._prefix + kind + text).digest()


@functools.lru_cache(16)
def _signer_for(secret: str | bytes) -> hmac.HMAC:
    """Derive a key for caches alone, because the application also signs visitors' input with its secret."""
    key = hashlib.sha256(b"klatch.cache\0" + (secret if isinstance(secret, bytes) else secret.encode())).digest()
    return hmac.new(key, digestmod="sha256")


def _scope(digest: bytes) -> str:
    return base64.urlsafe_b64encode(digest)[:SCOPE_LENGTH].decode()
