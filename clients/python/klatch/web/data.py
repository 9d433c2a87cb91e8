"""The dictionary that an application uses as its session."""

from typing import Any

from ..session.observed import Accesses, ObservedDict, unobserved


class SessionDict(ObservedDict):
    """A session's data, with the flag `modified` that the sessions of Flask and Starlette have.

    A request has only one such object, because handlers keep references to it. A reload replaces its items.
    """

    modified = False

    def refill(self, data: dict[str, Any], accesses: Accesses) -> None:
        """Replace the items, without counting that as a write.

        Another thread of the request may be reading, so the dictionary is never emptied in between.
        """
        items = unobserved(data)
        dict.update(self, items)
        for key in dict.keys(self) - items.keys():
            dict.pop(self, key, None)
        self.accesses = accesses

    def __bool__(self) -> bool:
        self.accesses.record_truth_test(dict.keys(self))
        return dict.__len__(self) > 0

    def __setitem__(self, key: Any, value: Any) -> None:
        self.modified = True
        super().__setitem__(key, value)

    def pop(self, key: Any, *default: Any) -> Any:
        if key in self:
            self.modified = True
        return super().pop(key, *default)

    def update(self, /, *args: Any, **kwargs: Any) -> None:
        self.modified = True
        super().update(*args, **kwargs)

    def clear(self) -> None:
        self.modified = True
        super().clear()
