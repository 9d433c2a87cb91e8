"""Finds the open WebSockets and event streams whose session has ended."""

import itertools
import json
import logging
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple, Protocol

from .cluster import Cluster
from .connection import Response
from .errors import KlatchError, SessionGone

CHECK_INTERVAL = 5.0
BATCH_SIZE = 1000  # the most sessions that one call may name
MAX_READS = 500  # in each check


class _Client(Protocol):
    """What a Watcher needs of the Client that owns it."""

    cluster: Cluster

    def call(
        self, route: str, key: str, headers: Mapping[str, str | None], body: object = None, *, write: bool = True
    ) -> Response: ...


class Login(NamedTuple):
    """The session that a socket has read, and the user that it had, which is empty for a guest."""

    application: str
    id: str
    user: str


class Watch:
    """An open socket. The watcher's thread calls the two functions, so they must neither block nor raise."""

    def __init__(self, close: Callable[[], None], is_open: Callable[[], bool] = lambda: True) -> None:
        self.login: Login | None = None  # the socket sets this once it has read a session
        self.close = close
        self.is_open = is_open


class Watcher:
    """Closes a process's sockets when their sessions end. It is thread-safe, and has a thread while there are sockets.

    Each check asks which sessions have ended, a thousand at a time. An ID that a rotation has replaced counts as ended
    after its grace period. By then the browser has the new cookie, and can reconnect with it.

    A logout that only removes the user does not end the session, so it takes a read of each session to see. A check
    makes at most MAX_READS of those reads, and leaves the rest to the next.

    Only a node's response closes a socket, so an outage closes none.
    """

    def __init__(self, client: _Client) -> None:
        self._client = client
        self._watches: OrderedDict[Watch, None] = OrderedDict()  # the one whose read is the oldest first
        self._mutex = threading.Lock()
        self._has_thread = False

    def add(self, watch: Watch) -> None:
        with self._mutex:
            if not self._has_thread:
                threading.Thread(target=self._run, name="klatch-sockets", daemon=True).start()
                self._has_thread = True
            self._watches[watch] = None

    def remove(self, watch: Watch) -> None:
        with self._mutex:
            self._watches.pop(watch, None)

    def check(self) -> None:
        """Close the sockets whose session has ended, or has lost its user."""
        with self._mutex:
            watches = list(self._watches)
        by_login: dict[Login, list[Watch]] = {}
        for watch in watches:
            if not watch.is_open():
                self.remove(watch)
            elif login := watch.login:
                by_login.setdefault(login, []).append(watch)
        try:
            for login in self._ended(by_login):
                self._close(login, by_login.pop(login))
            for login in itertools.islice((login for login in by_login if login.user), MAX_READS):
                if self._has_lost_user(login):
                    self._close(login, by_login[login])
                self._postpone(by_login[login])
        except KlatchError:
            pass  # the client logs an outage, and the next check tries again

    def _run(self) -> None:
        while not self._client.cluster.inherited:
            time.sleep(CHECK_INTERVAL)
            try:
                self.check()
            except Exception:  # if this thread ended, no socket would ever be closed again
                logging.getLogger("klatch").exception("klatch: cannot check the sessions of WebSockets")
            with self._mutex:
                if not self._watches:
                    self._has_thread = False
                    return

    def _ended(self, logins: Iterable[Login]) -> list[Login]:
        ended = []
        for application, group in itertools.groupby(sorted(logins), lambda login: login.application):
            while batch := list(itertools.islice(group, BATCH_SIZE)):
                # No session names this listener, so the call claims none, and only reports those that are gone.
                route = "POST /v1/listeners/python-sockets/claims"
                body = {"sessions": [login.id for login in batch]}
                response = self._client.call(route, batch[0].id, {"Klatch-Application": application}, body, write=False)
                gone = set(json.loads(response.body)["gone"])
                ended += [login for login in batch if login.id in gone]
        return ended

    def _has_lost_user(self, login: Login) -> bool:
        headers = {"Klatch-Application": login.application}
        try:
            session = self._client.call(f"GET /v1/sessions/{login.id}?passive", login.id, headers).fields()
        except SessionGone as error:
            return not error.replaced
        except KlatchError as error:
            if error.code == "store-partial":  # the store's other servers still work
                return False
            raise
        return session.get("user") != login.user and not session.get("replaced")

    def _close(self, login: Login, watches: list[Watch]) -> None:
        for watch in watches:
            if watch.login == login:  # unless the socket itself has logged in or out during the check
                self.remove(watch)
                watch.close()

    def _postpone(self, watches: list[Watch]) -> None:
        with self._mutex:
            for watch in watches:
                if watch in self._watches:
                    self._watches.move_to_end(watch)
