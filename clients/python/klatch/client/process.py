"""Gives each process its own client, also after a fork, and closes it at the exit."""

import atexit
import functools
import os
from collections.abc import Callable

from .client import Client
from .cluster import Settings
from .connection import disown_sockets
from .options import new_client

SETTLE_TIMEOUT = 0.25


class ProcessClients:
    """One client for each process, so that a forked worker shares no connection with its parent."""

    def __init__(self, new_client: Callable[[], Client]) -> None:
        self._new_client = new_client
        self._by_pid: dict[int, Client] = {}
        atexit.register(self._close)
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(before=self._settle)

    @property
    def in_use(self) -> bool:
        """Whether this process or its parent has a client."""
        return bool(self._by_pid)

    def get(self) -> Client:
        pid = os.getpid()
        if pid not in self._by_pid:
            # If two threads get here at once, setdefault keeps only one client. A mutex would not do: if another thread
            # held the mutex during a fork, the child would wait for it forever.
            self._by_pid.setdefault(pid, self._new_client())
        return self._by_pid[pid]

    def reset(self) -> None:
        """Close the client, so that get makes a new one."""
        if client := self._by_pid.pop(os.getpid(), None):
            client.cluster.close()

    def _settle(self) -> None:
        """Wait briefly for the background threads' lookups, probes, dials and calls, before a fork or the exit.

        Such a thread may hold an internal lock of libc or OpenSSL. A forked child inherits the lock but not the thread,
        so the lock would never be released there.
        """
        if client := self._by_pid.get(os.getpid()):
            client.advisory.settle(SETTLE_TIMEOUT)
            client.cluster.settle(SETTLE_TIMEOUT)

    def _close(self) -> None:
        if client := self._by_pid.get(os.getpid()):
            client.cluster.close()
            self._settle()


@functools.cache
def clients_for(settings: Settings) -> ProcessClients:
    """Return the clients for these settings.

    Sessions and caches thus share one client, with its threads and connections. So do the applications of a test suite
    that makes one for each test.
    """
    return ProcessClients(functools.partial(new_client, settings))


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=disown_sockets)
