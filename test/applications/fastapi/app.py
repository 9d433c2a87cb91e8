"""The FastAPI application of the scenario suite and the benchmarks. Serve app:asgi.

SESSIONS selects the middleware: klatch (the default), cookie for Starlette's own, or starsessions with memory or redis
(needs REDIS_URL).
"""

import os
from urllib.parse import parse_qsl

import oauth
import routes
from fastapi import FastAPI, Request, Response
from fastapi.concurrency import run_in_threadpool
from fastapi.responses import JSONResponse, StreamingResponse
from oauth import expiring

asgi = app = FastAPI()

if routes.SESSIONS == "klatch":
    from klatch.asgi import SessionMiddleware, lock, rotate

    app.add_middleware(
        SessionMiddleware,
        secret_key=routes.SECRET_KEY,
        application=routes.APPLICATION,
        user="_user_id",
        lock_paths=routes.lock_paths("lock_paths="),
        exempt_paths=["/readyz", "/style.css"],
    )
elif routes.SESSIONS == "cookie":
    from starlette.middleware.sessions import SessionMiddleware

    app.add_middleware(SessionMiddleware, secret_key=routes.SECRET_KEY)

    def rotate(request):
        """A signed cookie has no ID, so only set it again."""
        request.session.modified = True
else:
    from redis.asyncio import Redis
    from starsessions import InMemoryStore, SessionAutoloadMiddleware, SessionMiddleware
    from starsessions.stores.redis import RedisStore

    if routes.SESSIONS == "redis":
        store = RedisStore(connection=Redis.from_url(os.environ["REDIS_URL"]))
    else:
        store = InMemoryStore()
    app.add_middleware(SessionAutoloadMiddleware)
    app.add_middleware(SessionMiddleware, store=store, lifetime=3600, cookie_https_only=False)

if routes.CACHES:
    import cache_routes

    from klatch.cache import ASGIMiddleware

    app.add_middleware(ASGIMiddleware)
    app.include_router(cache_routes.router)


@app.get("/readyz")
@app.get("/style.css")
def without_session():
    return Response()


@app.post("/login")
async def login(request: Request):
    form = dict(parse_qsl((await request.body()).decode()))
    if form["password"] != "secret":
        return Response(status_code=401)
    request.session["_user_id"] = form["username"]
    return Response()


@app.post("/logout")
async def logout(request: Request):
    request.session.clear()
    return Response()


@app.post("/renew")
def renew(request: Request, flush: str = ""):
    user = request.session["_user_id"]
    routes.pause(request.query_params)
    if flush:
        request.session.clear()
    else:
        rotate(request)
    request.session["_user_id"] = user
    return Response()


@app.api_route("/remote", methods=["GET", "POST"])
@app.api_route("/locked/remote", methods=["GET", "POST"])
@app.api_route("/remote/{route:path}", methods=["GET", "POST"])
def remote(request: Request, id: str, status: int):
    def save():
        with lock(request):
            pass

    def bind(user):
        request.session["_user_id"] = user

    commands = {
        "save": save,
        "lock": lambda: lock(request),
        "user": lambda: request.session.get("_user_id"),
        "rotate": lambda: rotate(request),
        "bind": bind,
        "logout": lambda: request.session.pop("_user_id", None),
        "destroy": request.session.clear,
    }
    routes.remote(request.session, id, bool(request.session), commands)
    return Response("done", status, {"Location": "/app"})


@app.put("/tokens")
async def expire_tokens(request: Request):
    return Response(oauth.expire_tokens(request.session, request.query_params))


@app.api_route("/api", methods=["GET", "POST"])
@app.get("/locked/api")
async def call_api(request: Request, block: bool = False):
    oauth.stamp(request.session, request.query_params)
    if block:
        token = await access_token(request)
    else:
        token = await run_in_threadpool(oauth.access_token_without_block, request.session)
    return Response(await run_in_threadpool(oauth.call_api, token))


async def refresh(token):
    return await run_in_threadpool(oauth.refresh, token)


async def access_token(request):
    session = request.session
    if expiring(session["tokens"]):
        async with lock(request):  # in a def handler: with
            if expiring(session["tokens"]):  # another request may have refreshed them
                session["tokens"] = await refresh(session["tokens"]["refresh_token"])
    return session["tokens"]["access_token"]


@app.put("/locked/{resource}")
def serve(request: Request, resource: str):
    """FastAPI runs this in its shared thread pool, which the requests that wait for the lock must leave free."""
    session, query = request.session, request.query_params
    status, report = routes.serve(
        session, request.method, resource, query, lambda: session.get("_user_id", ""), session.clear
    )
    if report is None:
        return Response(status_code=status, headers={"Location": "/app"})
    if "stream" in query:
        return StreamingResponse(routes.stream(query["stream"], report), status, media_type="application/json")
    return JSONResponse(report, status)


@app.put("/block/{resource}")
def serve_in_block(request: Request, resource: str):
    with lock(request):
        return serve(request, resource)


@app.api_route("/{resource}", methods=["GET", "POST", "PUT", "DELETE"])
async def serve_on_event_loop(request: Request, resource: str):
    if "gate" in request.query_params or "sleep" in request.query_params:
        return await run_in_threadpool(serve, request, resource)
    return serve(request, resource)
