"""Bodies whose values follow their JSON, as in "Values" of docs/contributing/cache-protocol.md."""

import json
from typing import Any

from ..client import to_json

MEDIA_TYPE = "application/vnd.klatch.values"


def pack(fields: dict[str, Any]) -> bytes:
    """Return the body for fields, each of whose items may have bytes as its "value"."""
    items = []
    values = []
    for item in fields["items"]:
        if "value" in item:
            item = item.copy()
            values.append(item.pop("value"))
            item["length"] = len(values[-1])
        items.append(item)
    return b"".join([to_json(fields | {"items": items}).encode(), b"\n", *values])


def unpack(body: bytes) -> dict[str, Any]:
    """Reverse pack. Return no fields for a malformed body, such as that of a load balancer."""
    start = body.find(b"\n") + 1 or len(body)
    try:
        fields: dict[str, Any] = json.loads(body[:start].decode())
        for item in fields.get("items") or ():
            if length := item.pop("length", 0):
                item["value"] = body[start : start + length]
                start += length
    except AttributeError, TypeError, ValueError:
        return {}
    return fields if start == len(body) else {}
