"""Django under WSGI and ASGI, with the interface of tests/web/sites.py."""

import asyncio
from types import SimpleNamespace

import httpx
from django.core.handlers.asgi import ASGIHandler
from django.core.handlers.wsgi import WSGIHandler
from django.http import HttpResponse
from django.urls import re_path

from .web.sites import HANDLERS


def view(request):
    web = SimpleNamespace(session=request.session, lock=getattr(request.session, "lock", None))
    HANDLERS[request.headers["handler"]](web)
    return HttpResponse("done")


async def async_view(request):
    return await request.scope["view"](request)


urlpatterns = [re_path("async", async_view), re_path("", view)]


class DjangoWSGISite:
    def send(self, method, path, headers):
        with httpx.Client(transport=httpx.WSGITransport(WSGIHandler())) as client:
            return client.request(method, f"http://site.test{path}", headers=headers)


class DjangoASGISite:
    def send(self, method, path, headers):
        return asyncio.run(self.asend(method, path, headers))

    async def asend(self, method, path, headers):
        async with httpx.AsyncClient(transport=httpx.ASGITransport(ASGIHandler())) as client:
            return await client.request(method, f"http://site.test{path}", headers=headers)
