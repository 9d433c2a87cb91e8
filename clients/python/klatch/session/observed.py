"""A dictionary that records what an application reads and writes."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Self

_IMMUTABLE = (str, int, float, bool, type(None))


class Accesses:
    """The keys of a session that one request has used."""

    def __init__(self) -> None:
        self.read: set[Any] = set()  # keys that were looked up before any write to them, even absent ones
        # How the request has listed the session: "names" after a call such as keys(), "values" after one such as
        # items(), and empty if it has not.
        self.listed = ""
        self.written: set[Any] = set()  # keys that were assigned or deleted since the last save
        self.cleared = False  # whether clear() was called since the last save
        self.saved: set[Any] = set()  # keys that earlier saves of this request have written
        # The keys that the session had at every one of the application's `if session:` tests, or None if there was no
        # such test.
        self.present_at_tests: set[Any] | None = None

    def record_read(self, key: Any) -> None:
        if key not in self.written and not self.cleared:
            self.read.add(key)

    def record_listing(self, listed: str) -> None:
        if self.listed != "values" and not self.cleared:
            self.listed = listed

    def record_truth_test(self, present: Iterable[Any]) -> None:
        """Record an `if session:`, and the keys that the session has at that moment."""
        if self.cleared:
            return
        if self.present_at_tests is None:
            self.present_at_tests = set(present)
        else:
            self.present_at_tests.intersection_update(present)

    def has_used(self, key: Any) -> bool:
        """Report whether the application may have a reference to the value of key."""
        return self.listed == "values" or key in self.read or key in self.written or key in self.saved

    def record_save(self) -> None:
        self.saved |= self.written
        self.written = set()
        self.cleared = False


def _reading(method: Callable[..., Any]) -> Callable[..., Any]:
    def observe(self: ObservedDict, key: Any, *args: Any) -> Any:
        self.accesses.record_read(key)
        return method(self, key, *args)

    return observe


def _listing(listed: str, method: Callable[..., Any]) -> Callable[..., Any]:
    def observe(self: ObservedDict, *args: Any) -> Any:
        self.accesses.record_listing(listed)
        return method(self, *args)

    return observe


class ObservedDict(dict):
    """A dict that records in self.accesses which keys are read and written. Its copies and pickles are plain dicts.

    It cannot see a change in place, such as d["cart"].append(x). A save finds those by comparing each value that the
    application has used with the stored one.
    """

    def __init__(self, data: Mapping[Any, Any], accesses: Accesses) -> None:
        super().__init__(data)
        self.accesses = accesses

    __contains__ = _reading(dict.__contains__)
    __getitem__ = _reading(dict.__getitem__)
    get = _reading(dict.get)

    # Overriding __iter__ also makes dict(d) and {**d} call keys and __getitem__, so that those reads are recorded.
    __iter__ = _listing("names", dict.__iter__)
    __len__ = _listing("names", dict.__len__)
    __reversed__ = _listing("names", dict.__reversed__)
    keys = _listing("names", dict.keys)

    __eq__ = _listing("values", dict.__eq__)
    __ne__ = _listing("values", dict.__ne__)
    __or__ = _listing("values", dict.__or__)
    __repr__ = _listing("values", dict.__repr__)
    __ror__ = _listing("values", dict.__ror__)
    copy = _listing("values", dict.copy)
    items = _listing("values", dict.items)
    values = _listing("values", dict.values)

    fromkeys = dict.fromkeys

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (self.copy(),)

    def __setitem__(self, key: Any, value: Any) -> None:
        self.accesses.written.add(key)
        super().__setitem__(key, value)

    def setdefault(self, key: Any, default: Any = None) -> Any:
        if key not in self:
            self[key] = default
        return self[key]

    def update(self, /, *args: Any, **kwargs: Any) -> None:
        for key, value in dict(*args, **kwargs).items():
            self[key] = value

    def __ior__(self, other: Any) -> Self:
        self.update(other)
        return self

    def pop(self, key: Any, *default: Any) -> Any:
        self.accesses.record_read(key)
        self.accesses.written.add(key)
        return super().pop(key, *default)

    def __delitem__(self, key: Any) -> None:
        self.pop(key)  # a read too, because KeyError tells the application that the key is absent

    def popitem(self) -> tuple[Any, Any]:
        if not self:
            raise KeyError("popitem(): dictionary is empty")
        key = next(reversed(self))
        return key, self.pop(key)

    def clear(self) -> None:
        self.accesses.cleared = True
        super().clear()


def used_objects(data: dict[Any, Any], accesses: Accesses) -> dict[Any, Any]:
    """Return the items whose values the application could change in place, such as a list that it has read."""
    items = unobserved(data).items()
    return {key: value for key, value in items if type(value) not in _IMMUTABLE and accesses.has_used(key)}


def unobserved(data: dict[Any, Any]) -> dict[Any, Any]:
    """Return a shallow copy of data, without recording a read."""
    return dict(dict.items(data))
