"""The views that use OAuth tokens. See ../doc.go."""

import json
import os
import time
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener

from django.http import HttpResponse

ISSUER = os.environ.get("ISSUER")
opener = build_opener(ProxyHandler({}))


def refresh(token):
    form = {"grant_type": "refresh_token", "refresh_token": token, "client_id": "shop", "client_secret": "secret"}
    with opener.open(f"{ISSUER}/token", urlencode(form).encode()) as response:
        tokens = json.load(response)
    return tokens | {"expires_at": time.time() + tokens["expires_in"]}


def expiring(tokens):
    return tokens["expires_at"] < time.time() + 60


def access_token(session):
    if expiring(session["tokens"]):
        with session.lock():
            if expiring(session["tokens"]):  # another request may have refreshed them
                session["tokens"] = refresh(session["tokens"]["refresh_token"])
    return session["tokens"]["access_token"]


def access_token_without_block(session):
    if expiring(session["tokens"]):
        session["tokens"] = refresh(session["tokens"]["refresh_token"])
    return session["tokens"]["access_token"]


def expire_tokens(request):
    token = request.GET.get("refresh") or request.session["tokens"]["refresh_token"]
    request.session["tokens"] = {"refresh_token": token, "expires_at": time.time()}
    return HttpResponse()


def stamp(get_response):
    def middleware(request):
        if "stamp" in request.GET:
            request.session["stamp"] = time.time()
        return get_response(request)

    return middleware


def call_api(request):
    get_token = access_token if "block" in request.GET else access_token_without_block
    headers = {"Authorization": f"Bearer {get_token(request.session)}"}
    with opener.open(Request(f"{ISSUER}/me", headers=headers)) as response:
        return HttpResponse(response.read())
