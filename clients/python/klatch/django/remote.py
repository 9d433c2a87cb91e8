"""The calls to the nodes for one Django session."""

from django.contrib.sessions.backends.base import CreateError

from ..client.errors import KlatchError
from ..session.locks import Locks
from ..session.remote import RemoteSession
from ..session.snapshot import Fields
from .conf import current_site, get_application, get_client


class SiteSession(RemoteSession):
    """A RemoteSession that belongs to the current site, and uses the cluster in settings.KLATCH."""

    def __init__(self, key: str | None, locks: Locks | None = None, site: str | None = None) -> None:
        super().__init__(get_client, get_application(), key, locks)
        self._site = site

    @property
    def site(self) -> str:
        """The site that was current when this property was first read.

        It is remembered, because a view may switch to another site before the session is saved.
        """
        if self._site is None:
            self._site = current_site()
        return self._site

    def create(self, key: str, change: Fields, first_visit: bool = False, request: Fields | None = None) -> Fields:
        """Raise CreateError if the key is taken."""
        try:
            return super().create(key, change, first_visit, request)
        except KlatchError as error:
            if error.code == "session-exists":
                raise CreateError(error.detail) from error
            raise
