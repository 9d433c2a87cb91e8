"""Scenarios for Python libraries. test/e2e/redis/scenarios_test.go describes the protocol.

Usage: python3 scenarios.py SCENARIO
"""
import functools
import os
import sys

import redis


def expect(what, got, want):
    if got != want:
        raise AssertionError(f"{what} = {got!r}, want {want!r}")


def serve(scenario):
    for line in sys.stdin:
        name, *ports = line.split()
        try:
            scenario(name, *map(int, ports))
            print("ok", flush=True)
        except Exception as error:
            print(f"{type(error).__name__}: {error}".replace("\n", " "), flush=True)


@functools.cache
def client(port):
    return redis.Redis("127.0.0.1", port)


@functools.cache
def master():
    return redis.Sentinel([("127.0.0.1", int(port)) for port in os.environ["SENTINELS"].split()]).master_for("mymaster")


def sentinel(name, port, _):
    expect("pipeline", master().pipeline().set(name, 1, ex=600).incr(name).execute(), [True, 2])
    expect("incr through another connection", client(port).incr(name), 3)
    expect("getdel", master().getdel(name), b"3")
    with master().lock(name, timeout=600):
        expect("second lock", client(port).lock(name).acquire(blocking=False), False)


def limits(name, *ports):
    from limits import parse, storage, strategies

    limit = parse("2/hour")
    stores = [storage.RedisStorage(f"redis://127.0.0.1:{port}") for port in ports]
    for kind, strategy in strategies.STRATEGIES.items():
        a, b = map(strategy, stores)
        expect(kind, [limiter.hit(limit, name, kind) for limiter in (a, b, a)], [True, True, False])
        a.clear(limit, name, kind)
        expect(f"{kind} after clear", b.hit(limit, name, kind), True)


@functools.cache
def django_model():
    import django
    from django.conf import settings

    settings.configure(
        INSTALLED_APPS=["django.contrib.contenttypes", "cacheops"],
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        CACHEOPS={"contenttypes.*": {"ops": "all", "timeout": 600}},
    )
    django.setup()
    from django.contrib.contenttypes.models import ContentType

    with django.db.connection.schema_editor() as editor:
        editor.create_model(ContentType)
    return ContentType


def cacheops(name, a, b):
    rows = django_model().objects
    from cacheops import invalidate_model
    from cacheops.redis import redis_client

    def use(port):
        redis_client.connection_pool = client(port).connection_pool

    def read():
        return [row.model for row in rows.filter(app_label=name)]

    use(a)
    row = rows.create(app_label=name, model="first")
    expect("query", read(), ["first"])
    rows.filter(pk=row.pk).update(model="second")  # bypasses the invalidation
    use(b)
    expect("cached query", read(), ["first"])
    row.model = "third"
    row.save()
    use(a)
    expect("query after save", read(), ["third"])
    rows.filter(pk=row.pk).update(model="fourth")
    invalidate_model(rows.model)
    use(b)
    expect("query after invalidate_model", read(), ["fourth"])


if __name__ == "__main__":
    serve(globals()[sys.argv[1]])
