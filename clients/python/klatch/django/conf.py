"""The KLATCH setting, and the client of this process."""

import functools
from typing import Any
from uuid import UUID

from django.apps import apps
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.core.signals import request_started, setting_changed
from django.dispatch import receiver
from django.utils.module_loading import import_string
from django.views.decorators.debug import sensitive_variables

from ..client import Client, Response
from ..client.options import application_of, new_client, parse_options, settings_of
from ..client.process import ProcessClients
from ..session.users import is_user_id, valid_user
from .schemas import MISSING_SITE, missing_site, uses_django_tenants


@functools.cache
def get_options() -> dict[str, Any]:
    """Return settings.KLATCH with its defaults."""
    defaults = {"USER": lambda attributes: attributes.get("_auth_user_id"), "SITE": None}
    try:
        options = parse_options(getattr(settings, "KLATCH", {}), defaults, "KLATCH['{}']".format)
    except ValueError as error:
        raise ImproperlyConfigured(str(error)) from error
    for name in ("USER", "SITE"):
        if isinstance(options[name], str):
            options[name] = import_string(options[name])
    if not callable(options["USER"]):
        raise ImproperlyConfigured("KLATCH['USER'] must be a function, or its dotted path")
    if options["SITE"] is not None and not callable(options["SITE"]):
        raise ImproperlyConfigured("KLATCH['SITE'] must be a function, or its dotted path")
    return options


@functools.cache
def get_application() -> str:
    """Return the value of the header Klatch-Application.

    Raise ImproperlyConfigured if the settings would not keep the sessions apart from those of another application or
    site. That repeats the system checks, because Gunicorn runs none. The cache needs neither setting.
    """
    options = get_options()
    if (problem := missing_site()) and not problem.is_silenced():
        raise ImproperlyConfigured(str(problem))
    try:
        return application_of(options, "KLATCH['{}']".format)
    except ValueError as error:
        raise ImproperlyConfigured(str(error)) from error


def require_users() -> None:
    """Raise ImproperlyConfigured if no session can have a user, because a logout by user would then end nothing."""
    if "USER" not in getattr(settings, "KLATCH", {}) and not apps.is_installed("django.contrib.auth"):
        raise ImproperlyConfigured(
            "klatch cannot list or end a user's sessions without django.contrib.auth. Set KLATCH['USER'] to a function "
            "that finds the user's ID in the session, also in jobs."
        )


def current_site() -> str:
    """Return the name of the site that the caller serves, or an empty string without KLATCH["SITE"]."""
    function = get_options()["SITE"]
    if function is None:
        return ""
    site = function()
    name = str(site)
    # Refuse a model object, whose str() may be the same for two sites. Refuse a slash too, because it separates the
    # site from the user in a user's name.
    if not isinstance(site, str | int | UUID) or isinstance(site, bool) or not name or "/" in name:
        raise ImproperlyConfigured(
            f"KLATCH['SITE'] has returned {site!r}, but must return the current site's name or ID, without a slash. "
            "Select a site before using sessions, also in workers and commands."
        )
    return name


def user_of(data: dict[str, Any], site: str) -> str:
    """Return the API's name for the user who is logged in to a session, or an empty string.

    Raise TypeError if KLATCH["USER"] returns something that is no ID. No logout by user could end such a session.
    """
    user = get_options()["USER"](data)
    if is_user_id(user):
        return valid_user(str(user), site)
    if user:
        raise TypeError(
            f"KLATCH['USER'] must return a user's ID as a str, an int or a UUID, and not a {type(user).__name__}."
        )
    return ""


class RedactedClient(Client):
    """A client that keeps tokens and session keys out of Django's error reports."""

    @sensitive_variables()
    def call(self, *args: Any, **kwargs: Any) -> Response:
        return super().call(*args, **kwargs)


def _new_client() -> Client:
    options = get_options()
    if not options["SITE"] and uses_django_tenants() and not MISSING_SITE.is_silenced():
        raise ImproperlyConfigured(str(MISSING_SITE))  # repeats a system check, because Gunicorn runs none
    try:
        return new_client(settings_of(options), RedactedClient)
    except ValueError as error:
        raise ImproperlyConfigured(f"KLATCH: {error}") from error


_clients = ProcessClients(_new_client)


def get_client() -> Client:
    """Return the client of this process."""
    return _clients.get()


def health() -> dict[str, Any]:
    """Return this process's view of the cluster without making a call: available, nodes, calls, retries and failures.

    Keep it out of liveness checks, because restarting the application does not end an outage.
    """
    return get_client().health()


@receiver(request_started)
def _start(**kwargs: Any) -> None:
    """Start the client's background threads at the first request of each server process.

    Starting them while the application loads would be too early, because that process may be about to fork. If a thread
    were probing a node during the fork, it could be holding a lock of OpenSSL or libc. The child would inherit that
    lock without the thread, so the lock would never be released.
    """
    if _clients.in_use:  # true once the middleware has made a client, in this process or in its parent
        get_client().start()


@receiver(setting_changed)
def _reset(setting: str, **kwargs: Any) -> None:
    get_application.cache_clear()
    if setting == "KLATCH":
        get_options.cache_clear()
        _clients.reset()
