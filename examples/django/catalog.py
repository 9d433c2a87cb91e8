"""Stands for the shop's database. So that the demo needs none, each changed price is a klatch document."""

import os
import ssl
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

# The products, with their initial prices.
PRODUCTS = {
    "espresso": {"name": "Espresso", "price": 2},
    "filter": {"name": "Filter coffee", "price": 3},
    "tea": {"name": "Green tea", "price": 3},
    "cocoa": {"name": "Hot cocoa", "price": 4},
    "croissant": {"name": "Croissant", "price": 2},
    "cake": {"name": "Cheesecake", "price": 5},
}

_nodes = (os.environ.get("KLATCH_NODES") or "http://127.0.0.1:7070").split(",")
_token_file = os.environ.get("KLATCH_TOKEN_FILE")
_token = os.environ.get("KLATCH_TOKEN") or (_token_file and Path(_token_file).read_text().strip())
_tls = ssl.create_default_context(cafile=os.environ.get("KLATCH_CA") or None)
_opener = build_opener(ProxyHandler({}), HTTPSHandler(context=_tls))


def load_price(id):
    # Without "latest", a node could return the price from just before a change, and the cache would keep that.
    body = _call("GET", f"/v1/documents/shop-price-{id}?consistency=latest")
    return PRODUCTS[id]["price"] if body is None else int(body)


def save_price(id, price):
    _call("PUT", f"/v1/documents/shop-price-{id}", str(price).encode())


def _call(method, path, body=None):
    """Try each node in turn. Return the response's body, or None if there is no such document. Raise OSError."""
    headers = {"Content-Type": "text/plain", "Klatch-Client": "shop"}
    if _token:
        headers["Authorization"] = f"Bearer {_token}"
    for node in _nodes:
        try:
            with _opener.open(Request(node.rstrip("/") + path, body, headers, method=method), timeout=3) as response:
                return response.read()
        except OSError as error:
            if isinstance(error, HTTPError) and error.code == 404 and method == "GET":
                return None
            failure = error
    raise failure
