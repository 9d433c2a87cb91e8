"""Replays of libraries that Debian does not package. None of their code runs here: the commands were taken from their
sources. test/e2e/redis/scenarios_test.go describes the protocol.

Usage: python3 replays.py SCENARIO
"""
import contextlib
import sys
import time

import redis

from scenarios import expect, serve


def decoded(reply):
    if isinstance(reply, list):
        return [decoded(part) for part in reply]
    return reply.decode("latin-1") if isinstance(reply, bytes) else reply


class Connection(redis.Connection):
    """Returns raw replies, and never reconnects."""

    def __call__(self, *command):
        self.send_command(*command)
        return decoded(self.read_response())

    def expect(self, want, *command):
        expect(f"{command[0]} {command[1]:.60}", self(*command), want)


def laravel(name, a, b):
    """The tags of Laravel 10 and later, which are sorted sets. Debian has Laravel 8, which uses sets."""
    tag, now = f"{name}:tag:people:entries", int(time.time())
    for key, deadline in ("stale", now - 1), ("john", now + 600), ("anne", -1):
        a.expect(1, "ZADD", tag, deadline, key)
        a.expect("OK", "SETEX", f"{name}:{key}", 600, "value")
    a.expect(0, "ZADD", tag, "NX", -1, "john")
    b.expect(1, "ZREMRANGEBYSCORE", tag, 0, now)
    cursor, members = b("ZSCAN", tag, 0, "MATCH", "*", "COUNT", 1000)
    expect("ZSCAN", (cursor, sorted(members[::2])), ("0", ["anne", "john"]))
    b.expect(2, "DEL", *(f"{name}:{key}" for key in members[::2]))
    b.expect(1, "DEL", tag)
    a.expect([None, None], "MGET", f"{name}:john", f"{name}:anne")


def replay(name, a, b):
    with contextlib.ExitStack() as stack:
        connections = [Connection("127.0.0.1", port) for port in (a, b)]
        for connection in connections:
            stack.callback(connection.disconnect)
        globals()[sys.argv[1]](name, *connections)


serve(replay)
