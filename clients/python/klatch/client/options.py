"""The settings that Django, Flask and ASGI share. Each function raises ValueError for a wrong setting."""

import os
import re
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any
from urllib.parse import quote

from .client import Client
from .cluster import Settings
from .paths import Paths

Options = dict[str, Any]

_SWITCHES = dict.fromkeys(("true", "yes", "on", "1"), True) | dict.fromkeys(("false", "no", "off", "0"), False)


def parse_options(given: Options, own_defaults: Options, label: Callable[[str], str]) -> Options:
    """Validate the given settings, and add the defaults.

    label returns a setting's name as the framework's users write it, for error messages. In Flask, label("NODES") is
    "KLATCH_NODES".
    """
    defaults = {
        "APPLICATION": None,
        "NODES": os.environ.get("KLATCH_NODES") or "http://127.0.0.1:7070",
        "TOKEN": os.environ.get("KLATCH_TOKEN"),
        "CA": os.environ.get("KLATCH_CA"),
        "TIMEOUT": 10,
        "DISCOVERY": _SWITCHES.get(os.environ.get("KLATCH_DISCOVERY", "").strip().lower() or "true"),
        "LOCK_PATHS": [],
        "NO_LOCK_PATHS": [],
    } | own_defaults
    if unknown := sorted(given.keys() - defaults.keys()):
        raise ValueError(f"unknown keys {', '.join(map(label, unknown))}; use {', '.join(map(label, defaults))}")
    options = defaults | given
    lists = [options["NODES"]] if isinstance(options["NODES"], str) else options["NODES"] or []
    options["NODES"] = [url for text in lists for url in re.findall(r"[^\s,;]+", str(text))]
    if not options["NODES"]:
        raise ValueError(f"{label('NODES')} must be a list of URLs")
    for name in ("LOCK_PATHS", "NO_LOCK_PATHS"):
        options[name] = parse_paths(options[name], label(name))
    if not isinstance(options["TIMEOUT"], int | float) or options["TIMEOUT"] <= 0:
        raise ValueError(f"{label('TIMEOUT')} must be a positive number of seconds")
    if not isinstance(options["DISCOVERY"], bool):
        raise ValueError(f"{label('DISCOVERY')} and KLATCH_DISCOVERY must be true or false")
    options["TOKEN"] = (options["TOKEN"] or "").strip() or _read_token()
    if not re.fullmatch("[!-~]*", options["TOKEN"]):
        raise ValueError(f"{label('TOKEN')} must be the single line that klatch token new prints")
    return options


def application_of(options: Options, label: Callable[[str], str]) -> str:
    """Return the application's name in the form for the header Klatch-Application. Sessions need one; caches do not."""
    name = options.get("APPLICATION")
    if name is None:
        raise ValueError(
            f"{label('APPLICATION')} must name this application, such as 'shop'. Applications share their sessions and "
            "users only if they have the same name. To keep the sessions of an installation that had no name, use "
            "'default'."
        )
    if not isinstance(name, str) or not name.isprintable() or not 1 <= len(name.encode()) <= 256:
        raise ValueError(f"{label('APPLICATION')} must be a printable string of 1 to 256 bytes")
    return quote(name, safe="")


def parse_paths(entries: Iterable[str], label: str) -> Paths:
    try:
        return Paths(entries)
    except ValueError as error:
        usage = "must be a list of path prefixes without patterns, such as ['/cart', 'POST /']"
        raise ValueError(f"{label} {usage}: {error}") from None


def settings_of(options: Options) -> Settings:
    return Settings(tuple(options["NODES"]), options["TOKEN"], options["CA"], options["TIMEOUT"], options["DISCOVERY"])


def new_client(settings: Settings, kind: type[Client] = Client) -> Client:
    try:
        return kind(settings)
    except OSError as error:
        raise ValueError(f"cannot load the CA file {settings.ca} as PEM in UTF-8: {error}") from error


def _read_token() -> str:
    """Return the token in KLATCH_TOKEN_FILE, or an empty string if that is not set."""
    file = os.environ.get("KLATCH_TOKEN_FILE")
    if not file:
        return ""
    try:
        token = Path(file).read_text("utf-8-sig", "replace").strip()
    except OSError as error:
        raise ValueError(f"KLATCH_TOKEN_FILE: {error}") from error
    if not token:
        raise ValueError(f"KLATCH_TOKEN_FILE: {file} is empty")
    if not re.fullmatch("[!-~]+", token):
        raise ValueError(f"KLATCH_TOKEN_FILE: {file} must hold one token and nothing else, in UTF-8")
    return token
