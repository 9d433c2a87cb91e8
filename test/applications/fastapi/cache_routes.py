"""The routes below /cache. See ../doc.go for the commands."""

import asyncio
import contextvars
import os

import httpx
import routes
from fastapi import APIRouter

from klatch.cache import Caches

caches = Caches("test", routes.SECRET_KEY)
by_name = {name: caches.create(name, tags=lambda value, key: value["tags"]) for name in routes.CACHES}
# After a pause of the server, httpx could close an expired connection that another task has just taken.
limits = httpx.Limits(keepalive_expiry=None)
gate = httpx.AsyncClient(base_url=os.environ["GATE"], timeout=None, trust_env=False, limits=limits)
router = APIRouter(prefix="/cache")


async def run(op, cache, args, load):
    async def load_one(key):
        return (await load([key]))[key]

    match op:
        case "get":
            return {args[0]: await cache.aget(args[0], load_one)}
        case "getMany":
            return await cache.aget_many(args, load)
        case "invalidate":
            await cache.ainvalidate(*args)
        case "invalidateTag":
            await cache.ainvalidate_tag(*args)
        case "invalidateAll":
            await cache.ainvalidate_all()


async def run_commands(id, message):
    """Post a message, and run commands until the end of the handler or of the load function."""
    while True:
        command = (await gate.post(f"/{id}", json=message)).json()
        if command["op"] == "return":
            return command.get("values")
        if command["op"] == "throw":
            raise RuntimeError(command["args"][0])
        id = command["id"]

        def load(keys, id=id):
            return run_commands(id, {"load": keys})

        try:
            message = {"values": await run(command["op"], by_name[command["cache"]], command.get("args"), load)}
        except Exception as error:
            message = {"error": str(error)}


@router.get("/request")
async def in_request(id: str):
    await run_commands(id, {})


@router.get("/job")
async def in_job(id: str):
    await asyncio.create_task(run_commands(id, {}), context=contextvars.Context())
