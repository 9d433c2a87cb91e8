"""Turns values into the data that caches keep, and back."""

import pickle
from typing import Any

Data = bytes | int  # a pickle, or an integer of 64 bits, which its owner can increment

INTEGERS = range(-(2**63), 2**63)


def encode(value: Any) -> Data:
    """Return a value's data. Raise an error for a value that would not come back, and so would be a miss forever."""
    if type(value) is int and value in INTEGERS:  # a bool or an IntEnum must keep its type
        return value
    data = pickle.dumps(value, 5)  # a fixed protocol, so that two versions of Python can share values
    try:
        pickle.loads(data)
    except Exception as error:
        raise TypeError(f"cannot cache this {type(value).__name__}, because it does not unpickle: {error!r}") from error
    return data
