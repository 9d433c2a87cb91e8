"""Lock paths, as in "Locking" of docs/contributing/clients.md."""

import re
from collections.abc import Iterable
from urllib.parse import unquote

_METHOD = "GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|QUERY|PURGE|PROPFIND|PROPPATCH|MKCOL|COPY|MOVE|LOCK|UNLOCK|REPORT"
_ENTRY = re.compile(rf"(?:({_METHOD}) )?(/.*)")
# Entries that look plausible, but would lock nothing: a route pattern (/cart/<id>), a query (/cart?a), a list (/a,/b),
# or a path that browsers and servers would normalize (/a//b).
_NOT_A_PREFIX = re.compile(r"[*{<\[(|\\]|/:|[$\s]$|[?#]|[,; ]/|//|/\.\.?(/|$)")


class Paths:
    """Path prefixes, each with an optional method. /cart matches /cart and /cart/7, but not /carts."""

    def __init__(self, entries: Iterable[str]) -> None:
        """Parse entries such as "/cart" and "POST /", or raise ValueError."""
        self._prefixes: list[tuple[str | None, str]] = []
        for entry in entries:
            match = isinstance(entry, str) and _ENTRY.fullmatch(entry)
            if not match or _NOT_A_PREFIX.search(match[2]):
                raise ValueError(f"malformed entry {entry!r}")
            prefix = unquote(match[2]).rstrip("/") + "/"
            self._prefixes.append((match[1], prefix))
            if match[1] == "GET":
                self._prefixes.append(("HEAD", prefix))

    def match(self, method: str, path: str) -> bool:
        """Report whether any entry matches a request's method and path. The path must already be percent-decoded."""
        return any(wanted in (None, method) and f"{path}/".startswith(prefix) for wanted, prefix in self._prefixes)
