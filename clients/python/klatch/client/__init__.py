"""The connection to a cluster: its settings, its nodes, and calls with retries. It imports no other part of klatch."""

from .call import to_json
from .client import LOCK_WAIT, RECOVERY_TIME, Client
from .connection import Response
from .errors import KlatchError, SessionGone

__all__ = ["LOCK_WAIT", "RECOVERY_TIME", "Client", "KlatchError", "Response", "SessionGone", "to_json"]
