"""The routes below /cache. See ../doc.go for the commands."""

import json
import os
from concurrent.futures import ThreadPoolExecutor

from django.core.cache import caches
from django.http import HttpResponse
from django.urls import path
from routes import opener


def tags_of(name, key):
    """Return the tags that a value will have. Django's backend needs them before the load."""
    row = int(key.partition("/")[0])
    return [f"row:{row}"] if name == "products" else [f"row:{row}", f"row:{row ^ 1}"]


def run_on_key(op, cache, key, value):
    """Return the result for the key, or None after a miss or a refusal."""
    match op:
        case "peek":
            found = cache.get(key)
            return {"integer": found} if isinstance(found, int) else found
        case "set":
            cache.set(key, value.get("integer", value), tags=value["tags"])
            return {}
        case "add":
            return {} if cache.add(key, value.get("integer", value), tags=value["tags"]) else None
        case "incr":
            try:
                return {"integer": cache.incr(key)}
            except ValueError:
                return None
        case "touch":
            return {} if cache.touch(key) else None
        case "delete":
            return {} if cache.delete(key) else None
    raise NotImplementedError(op)


def run(command, load):
    op, name, args = command["op"], command["cache"], command.get("args")
    cache = caches[name]
    match op:
        case "get":
            [key] = args
            return {key: cache.get_or_set(key, lambda: load([key])[key], tags=tags_of(name, key))}
        case "getMany":  # Django has no such call with a load function, so this is a get and then a set
            values = cache.get_many(args)
            if missing := [key for key in args if key not in values]:
                for key, value in load(missing).items():
                    cache.set(key, value, tags=value["tags"])
                    values[key] = value
            return values
        case "invalidate":
            cache.delete_many(args)
        case "invalidateTag":
            cache.invalidate_tag(*args)
        case "invalidateAll":
            cache.clear()
        case _:
            [key] = args
            result = run_on_key(op, cache, key, command.get("values", {}).get(key))
            return {} if result is None else {key: result}


def run_commands(id, message):
    """Post a message, and run commands until the end of the handler or of the load function."""
    while True:
        with opener.open(f"{os.environ['GATE']}/{id}", json.dumps(message).encode()) as response:
            command = json.load(response)
        if command["op"] == "return":
            return command.get("values")
        if command["op"] == "throw":
            raise RuntimeError(command["args"][0])
        id = command["id"]

        def load(keys, id=id):
            return run_commands(id, {"load": keys})

        try:
            message = {"values": run(command, load)}
        except Exception as error:
            message = {"error": repr(error)}


def in_request(request):
    request.session.get("created")
    run_commands(request.GET["id"], {})
    return HttpResponse()


def in_job(request):
    with ThreadPoolExecutor(1) as worker:
        return worker.submit(in_request, request).result()


urlpatterns = [path("request", in_request), path("job", in_job)]
