"""A request's part in its session's turns, as in "Turns" of docs/contributing/clients.md."""

import secrets
from collections.abc import Collection
from urllib.parse import quote
from wsgiref.types import WSGIEnvironment

from ..client import Client, Response
from .workers import place_to_wait

ACTION_METHODS = frozenset(["POST", "PUT", "PATCH", "DELETE"])
MAX_PATH_LENGTH = 200
TURN_WAIT = 9.0  # seconds; a node waits for at most eight
BUSY = "busy"

Headers = dict[str, str | None]


class Action:
    """A web request whose method is in ACTION_METHODS. It takes at most one turn, with the first load of its session.

    keys has the values of the request's cookies, so that a view that opens someone else's session takes no turn there.
    environ is None under ASGI.
    """

    def __init__(self, method: str, path: str, keys: Collection[str], environ: WSGIEnvironment | None) -> None:
        # Whether a load may still ask for the turn. A request that has asked for the lock must not, because it could
        # then wait for the turn of a request that is waiting for the lock.
        self.may_ask = True
        self._method = method
        self._path = path
        self._keys = keys
        self._environ = environ
        self._secret = ""  # of the session that the request has used first
        self._name = ""
        self._ticket = ""
        self._has_ended = False
        self._asked: tuple[Client, str] | None = None  # the client and the application of the first load

    def is_for(self, key: str, secret: str) -> bool:
        """Report whether calls for this session name the action."""
        if not self._secret and key in self._keys:
            path = quote(self._path[:MAX_PATH_LENGTH] or "/", errors="replace")[:MAX_PATH_LENGTH]
            self._name = f"{secrets.token_hex(8)} {self._method} {path}"
            self._secret = secret
        return secret == self._secret

    def ask(self, client: Client, application: str) -> Headers:
        """Return the headers of the first load. Pass its response to keep_ticket."""
        self.may_ask = False
        self._asked = (client, application)
        return self.headers()

    def headers(self, is_last: bool = False) -> Headers:
        """Return the headers of a save, rotation or deletion. Pass a successful response to keep_ticket."""
        ticket = self._ticket
        return {"Klatch-Action": self._name, "Klatch-Turn": f"{ticket};end" if ticket and is_last else ticket}

    def keep_ticket(self, response: Response) -> None:
        """Keep the response's ticket. If it has none, the request does not hold the turn."""
        self._ticket = "" if response.turn == BUSY else response.turn
        if self._has_ended:  # the request was canceled while another thread was loading its session
            self.end()

    def wait(self, client: Client, route: str, headers: Headers) -> Response | None:
        """Repeat a load that has found the turn busy. Return None if the request must go on with the first result."""
        with place_to_wait(self._environ) as may_wait:
            if self._has_ended or not may_wait:
                return None
            headers = headers | {"Klatch-Action": self._name, "Klatch-Turn": "wait"}
            response = client.advisory.wait(route, self._secret, headers, TURN_WAIT, client.checker)
        if response:
            self.keep_ticket(response)
        return response if response and response.status == 200 else None

    def end(self) -> None:
        """Return the turn in the background, if the request still holds it. Later loads take none."""
        self.may_ask = False
        self._has_ended = True
        if not self._ticket or not self._asked:
            return
        client, application = self._asked
        headers = self.headers() | {"Klatch-Application": application, "Klatch-Session": self._secret}
        self._ticket = ""
        client.advisory.send_later("DELETE /v1/session/turn", self._secret, headers)
