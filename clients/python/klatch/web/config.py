"""An application's settings, and its client."""

from collections.abc import Callable
from typing import Any
from uuid import UUID

from ..client import Client
from ..client.options import Options, application_of, parse_options, settings_of
from ..client.process import clients_for
from ..session.users import is_user_id, valid_user
from .memory import MemoryClient

User = str | int | UUID
UserSetting = str | Callable[[dict[str, Any]], User | None] | None


class Config:
    """An application's validated settings.

    label returns a setting's name as the framework's users write it, such as KLATCH_NODES, for error messages.
    """

    get_client: Callable[[], Client]

    def __init__(self, given: Options, label: Callable[[str], str]) -> None:
        """Raise ValueError for a wrong setting."""
        options = parse_options(given, {"USER": None, "IN_MEMORY": False}, label)
        self._lock_paths = options["LOCK_PATHS"]
        self._no_lock_paths = options["NO_LOCK_PATHS"]
        self._user: UserSetting = options["USER"]
        self.user_setting = label("USER")
        if not isinstance(self._user, str | Callable | None):
            raise ValueError(f"{self.user_setting} must be a key of the session, a function or None")
        if not isinstance(options["IN_MEMORY"], bool):
            raise ValueError(f"{label('IN_MEMORY')} must be True or False")
        if options["IN_MEMORY"]:
            self.application = ""
            client = MemoryClient(settings_of(options))
            self.get_client = lambda: client
        else:
            self.application = application_of(options, label)
            self.get_client = clients_for(settings_of(options)).get
        self.get_client()  # report a wrong URL or CA at startup

    @property
    def knows_users(self) -> bool:
        return self._user is not None

    def is_locked(self, method: str, path: str) -> bool:
        return self._lock_paths.match(method, path) and not self._no_lock_paths.match(method, path)

    def user_of(self, data: dict[str, Any]) -> str:
        """Return the API's name for the user who is logged in to a session, or an empty string.

        Raise TypeError if the value that should name the user is no ID, such as Authlib's userinfo dictionary. If such
        a session counted as a guest's, the login would not rotate the session key, and whoever had planted the cookie
        would be logged in too.
        """
        if self._user is None:
            return ""
        user = data.get(self._user) if isinstance(self._user, str) else self._user(data)
        return self.name_of(user) if user or is_user_id(user) else ""

    def name_of(self, user: User) -> str:
        """Return the API's name for a user's ID, which must be a non-empty str, an int or a UUID.

        Raise TypeError for any other object, because its str() may change, or be the same for all users. Raise
        RuntimeError if no session has a user, because a logout by user would then succeed and end nothing.
        """
        if not self.knows_users:
            raise RuntimeError(
                f"klatch cannot list or end a user's sessions, because the setting {self.user_setting} is None. "
                "Set it to the session's key that has the user's ID, also in jobs."
            )
        if not is_user_id(user):
            raise TypeError(
                f"klatch needs a user's ID as a non-empty str, an int or a UUID, but has got {type(user).__name__}. "
                f"The setting {self.user_setting} can be a function that finds the ID in the session."
            )
        return valid_user(str(user))
