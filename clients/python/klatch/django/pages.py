"""Recognizes the keys under which Django itself caches pages and template fragments.

Django sets those only after a miss, to what it has just rendered. So they are loads, which purge nothing, and an
outage does not fail; see docs/contributing/private-details.md.
"""

import re

# After a miss of either, the middleware sets both a page and the list of the headers on which it varies. Both keys have
# the hash of the page's URL.
_KEY = re.compile(r"(template\.cache\..*)|views\.decorators\.cache\.cache_(?:page|header)\..*?\.([0-9a-f]{32})")


def page_of(key: object) -> str | None:
    """Return what identifies the page or the fragment that a key belongs to, if it belongs to one."""
    match = _KEY.match(key) if isinstance(key, str) else None
    return match and (match[1] or match[2])


def is_header_list(key: object) -> bool:
    """Report whether a key has the list of a page's headers, which Django sets before the page itself."""
    return isinstance(key, str) and key.startswith("views.decorators.cache.cache_header.")
