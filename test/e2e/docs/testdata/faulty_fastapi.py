"""A FastAPI application with a hand-made login, and the fault that FAULT names."""

import os

import uvicorn
from fastapi import FastAPI, Request, Response
from klatch.asgi import SessionMiddleware
from starlette.middleware import sessions

FAULT = os.environ["FAULT"]
logins = {}

app = FastAPI()
if FAULT == "overridden":
    app.add_middleware(sessions.SessionMiddleware, secret_key="secret")
else:
    user = "user" if FAULT == "unknown-user" else "account"
    app.add_middleware(SessionMiddleware, secret_key="secret", application="shop", user=user)


@app.get("/login")
def login(request: Request, response: Response):
    request.session["account"] = "ann"
    logins["ann"] = "ann"
    if FAULT == "remember-me":
        response.set_cookie("remember", "ann")


@app.get("/")
def home(request: Request):
    if FAULT == "static-map":
        return Response(logins.get(request.session.get("account")))
    return Response(request.session.get("account") or request.cookies.get("remember"))


uvicorn.run(app, port=int(os.environ["PORT"]))
