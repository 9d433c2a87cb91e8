"""Replays of libraries that Debian does not package. None of their code runs here: the commands were taken from their
sources, and the scripts are our own, with the same calls. test/e2e/redis/scenarios_test.go describes the protocol.

Usage: python3 replays.py SCENARIO
"""
import contextlib
import struct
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

    def subscribe(self, command, channel):
        self.send_command(command, channel)
        while decoded(self.read_response())[0] != command.lower():
            pass  # an event of another scenario

    def receive(self, name, publisher):
        """Returns the channel and payload of the next message that mentions name."""
        while True:
            while not self.can_read(0.1):
                publisher("PING")  # the message may have been lost with the publisher's node
            *_, channel, payload = decoded(self.read_response())
            if name in channel or name in payload:
                return channel, payload


def spring(name, a, b, events):
    """Spring Session's RedisIndexedSessionRepository. Server a handles the requests, and b the events."""
    flags = a("CONFIG", "GET", "notify-keyspace-events")[1]
    if not set("Egx") <= set(flags):
        a.expect("OK", "CONFIG", "SET", "notify-keyspace-events", flags + "Egx")
    events.subscribe("PSUBSCRIBE", f"{name}:event:0:created:*")
    events.subscribe("SUBSCRIBE", "__keyevent@0__:del")
    events.subscribe("SUBSCRIBE", "__keyevent@0__:expired")
    minute, index = f"{name}:expirations:1800000000000", f"{name}:index:PRINCIPAL_NAME_INDEX_NAME:anna"
    session, marker = f"{name}:sessions:".__add__, f"{name}:sessions:expires:".__add__

    def save(sid, millis, *fields):
        a.expect("OK", "HMSET", session(sid), "lastAccessedTime", time.time(), *fields)
        a("SADD", minute, "expires:" + sid)
        a.expect(1, "PEXPIRE", minute, millis + 300_000)
        if millis == 0:
            a.expect(0, "DEL", marker(sid))
        else:
            a.expect(0, "APPEND", marker(sid), "")
            a.expect(1, "PEXPIRE", marker(sid), millis)
        a.expect(1, "PEXPIRE", session(sid), millis + 300_000)

    def destroyed(sid, event):
        expect("event", events.receive(marker(""), a), ("__keyevent@0__:" + event, marker(sid)))
        expect("principal of the destroyed session", "anna" in b("HGETALL", session(sid)), True)
        b("SREM", index, sid)

    created = (f"{name}:event:0:created:anonymous", "serialized session " * 200)
    a("PUBLISH", *created)
    save("anonymous", 1_800_000, "maxInactiveInterval", 1800)
    expect("event", events.receive(name, a), created)

    # Login changes the session ID. Spring compares the error text.
    for key in session, marker:
        a.expect("OK", "RENAME", key("anonymous"), key("first"))
    try:
        b("RENAME", session("anonymous"), session("other"))
        raise AssertionError("RENAME of a missing key succeeded")
    except redis.ResponseError as error:
        expect("RENAME of a missing key", str(error), "no such key")
    for sid in "first", "second":
        a.expect(1, "SADD", index, sid)
        save(sid, 1_800_000, "sessionAttr:SPRING_SECURITY_CONTEXT", "anna")
    expect("findByPrincipalName", sorted(b("SMEMBERS", index)), ["first", "second"])

    # Logout.
    a.expect(1, "SREM", index, "first")
    a.expect(1, "SREM", minute, "expires:first")
    a.expect(1, "DEL", marker("first"))
    save("first", 0, "maxInactiveInterval", 0)
    destroyed("first", "del")

    # Timeout. Every minute, a job touches the markers that should have expired.
    save("second", 200)
    expect("sessions of the minute", "expires:second" in b("SMEMBERS", minute), True)
    b.expect(1, "DEL", minute)
    while b("EXISTS", marker("second")):
        time.sleep(0.05)
    destroyed("second", "expired")
    a.expect([], "SMEMBERS", index)


LOCK = """
if redis.call('exists', KEYS[1]) == 1 and redis.call('hexists', KEYS[1], ARGV[1]) == 0 then
    return redis.call('pttl', KEYS[1])
end
redis.call('hincrby', KEYS[1], ARGV[1], 1)
redis.call('pexpire', KEYS[1], 600000)"""

UNLOCK = """
local earlier = redis.call('get', KEYS[3])
if earlier then return tonumber(earlier) end
if redis.call('hexists', KEYS[1], ARGV[1]) == 0 then return nil end
local released = redis.call('hincrby', KEYS[1], ARGV[1], -1) > 0 and 0 or 1
if released == 1 then
    redis.call('del', KEYS[1])
    redis.call(ARGV[2], KEYS[2], 0)
else
    redis.call('pexpire', KEYS[1], 600000)
end
redis.call('set', KEYS[3], released, 'px', 600000)
return released"""

PUT = """
local deadline, key, value = unpack(ARGV)
redis.call('zadd', KEYS[2], deadline, key)
redis.call('hset', KEYS[1], key, struct.pack('dLc0', 0, #value, value))
redis.call('publish', KEYS[3], struct.pack('Lc0Lc0', #key, key, #value, value))"""

# Like Redisson's, this script stops publishing if PUBLISH reports no receivers.
EVICT = """
local due = redis.call('zrangebyscore', KEYS[2], 0, ARGV[1], 'limit', 0, 100)
for _, key in ipairs(due) do
    local _, value = struct.unpack('dLc0', redis.call('hget', KEYS[1], key))
    if redis.call('publish', KEYS[3], struct.pack('Lc0Lc0', #key, key, #value, value)) == 0 then break end
end
redis.call('zrem', KEYS[2], unpack(due))
return redis.call('hdel', KEYS[1], unpack(due))"""


def redisson(name, a, b, events):
    """Redisson's RLock, RTopic and RMapCache with entry listeners."""
    unlocked, topic, entries = (f"{prefix}:{{{name}}}" for prefix in ("redisson_lock__channel", "topic", "entries"))

    def unlock(server, want, thread, request):
        server.expect(want, "EVAL", UNLOCK, 3, name, unlocked, f"latch:{{{name}}}:{request}", thread, "PUBLISH")

    def entry_event(key):
        packed = struct.pack("<Q1sQ5s", 1, key.encode(), 5, b"value")
        expect("entry event", events.receive(name, a), (entries, decoded(packed)))

    for _ in range(2):  # the lock is reentrant
        a.expect(None, "EVAL", LOCK, 1, name, "a:1")
    expect("the lock is held", b("EVAL", LOCK, 1, name, "b:1") > 0, True)
    for channel in unlocked, topic, entries:
        events.subscribe("SUBSCRIBE", channel)
    unlock(b, None, "b:1", 1)
    unlock(a, 0, "a:1", 2)
    unlock(a, 0, "a:1", 2)  # a retry
    unlock(a, 1, "a:1", 3)
    expect("message", events.receive(name, a), (unlocked, "0"))
    b.expect(None, "EVAL", LOCK, 1, name, "b:1")
    unlock(b, 1, "b:1", 4)
    expect("message", events.receive(name, a), (unlocked, "0"))

    a("PUBLISH", topic, "hello")
    expect("message", events.receive(name, a), (topic, "hello"))

    keys = f"map:{name}", f"redisson__timeout__set:{{map:{name}}}", entries
    for deadline, key in enumerate("xyz", 1800000000000):
        a("EVAL", PUT, 3, *keys, deadline, key, "value")
    for key in "xyz":
        entry_event(key)
    # klatch counts only the receivers on the publisher's node, so on server a this would publish only the first event.
    b.expect(2, "EVAL", EVICT, 3, *keys, 1800000000001)
    for key in "xy":
        entry_event(key)
    a.expect(["z"], "HKEYS", keys[0])


def laravel(name, a, b, _):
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
        connections = [Connection("127.0.0.1", port) for port in (a, b, b)]
        for connection in connections:
            stack.callback(connection.disconnect)
        globals()[sys.argv[1]](name, *connections)


serve(replay)
