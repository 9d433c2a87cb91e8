"""POST /do/NAME calls a function of this module with the JSON body as its arguments, and counts its queries."""

import io
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import waffle
from axes.handlers.proxy import AxesProxyHandler
from cache_memoize import cache_memoize
from compressor.css import CssCompressor
from constance import config
from django import forms
from django.contrib.auth.models import Group, User
from django.contrib.sessions.backends import cached_db
from django.core.cache import cache
from django.core.files.images import ImageFile
from django.db import connection
from django.http import HttpResponse, JsonResponse
from django.template import Context, Template
from django.test.utils import CaptureQueriesContext
from django.urls import include, path
from django.views.decorators.cache import cache_page
from django_ratelimit.decorators import ratelimit
from django_select2.forms import ModelSelect2Widget
from PIL import Image as Pillow
from rest_framework.exceptions import ValidationError
from rest_framework.response import Response
from rest_framework.throttling import AnonRateThrottle
from rest_framework.views import APIView
from sorl import thumbnail
from waffle.models import Switch
from wagtail.images.models import Image
from wagtail.models import Collection, Locale, Page, Site

from .models import Options


def do(request, name):
    with CaptureQueriesContext(connection) as queries:
        result = globals()[name](request, *json.loads(request.body))
    return JsonResponse({"result": result, "queries": len(queries)})


def call(request, method, *args):
    return getattr(cache, method)(*args)


def set_nx(request, key, value):
    return bool(cache.set(key, value, nx=True))


def job(request, method, *args):
    with ThreadPoolExecutor(1) as worker:
        return worker.submit(call, None, method, *args).result()


def miss_and_set(request, missed, key, value, timeout=300):
    cache.get(missed)
    cache.set(key, value, timeout)


def set_code_after(request, arrived, released):
    """Wait for a lock that the cache knows nothing of, and then create a code unless there is one."""
    cache.get("settings")
    Path(arrived).touch()
    while not Path(released).exists():
        time.sleep(0.001)
    if cache.get("code") is None:
        cache.set("code", "new")


def outlive_lock(request):
    """Return whether the holder of an expired lock has failed to release it, and whether the next one still has it."""
    first, second = cache.lock("lock", timeout=0.05), cache.lock("lock", timeout=600)
    first.acquire()
    second.acquire()
    try:
        first.release()
    except ValueError as error:
        return type(error).__name__, second.owned()


def load(request, key, value):
    return cache.get_or_set(key, lambda: value)


def read_hot_key(request, key, method, seconds):
    """Return whether the request has run the slow load, whose result differs each time."""
    loads = []

    def slow_load():
        time.sleep(seconds)
        loads.append(time.time())
        return loads

    if method == "get_or_set":
        cache.get_or_set(key, slow_load)
    elif cache.get(key) is None:
        cache.set(key, slow_load())
    return bool(loads)


def fragment(request, timeout, text):
    template = Template("{% load cache %}{% cache timeout text text %}{{ text }}{% endcache %}")
    return template.render(Context({"timeout": timeout, "text": text}))


def start_session(request):
    request.session["user"] = "ann"


def spend_credit(request, key, arrivals):
    """Both clicks see the credit, and then try to spend it under the session's lock."""
    assert cache.get(key) == 1
    cache.incr(arrivals)
    while cache.get(arrivals) < 2:
        time.sleep(0.005)
    assert cache.get(key) in (0, 1)
    with request.session.lock():
        if not cache.get(key):
            return False
        cache.set(key, 0)
        return True


class TenAnHour(AnonRateThrottle):
    rate = "10/hour"


class Throttled(APIView):
    throttle_classes = [TenAnHour]

    def get(self, request):
        if "guess" in request.GET:
            raise ValidationError("wrong")  # with ATOMIC_REQUESTS, REST framework rolls back
        return Response()


@ratelimit(key="get:client", rate="10/d")
def rate_limited(request):
    return HttpResponse()


def create_user(request, name):
    User.objects.create_user(name, password="secret")


def fail_login(request, name):
    """Return whether django-axes has let the attempt through."""
    AxesProxyHandler.update_request(request)
    if not AxesProxyHandler.is_allowed(request, {"username": name}):
        return False
    AxesProxyHandler.user_login_failed(None, {"username": name}, request)
    return True


def unlock(request, name):
    return AxesProxyHandler.reset_attempts(username=name)


def write_waffle(request, text):
    Switch.objects.update_or_create(name="sale", defaults={"active": text == "new"})


def read_waffle(request):
    return "new" if waffle.switch_is_active("sale") else "old"


def write_cachalot(request, text):
    Group.objects.update_or_create(id=1, defaults={"name": text})


def read_cachalot(request):
    return Group.objects.get(id=1).name


def write_constance(request, text):
    config.BANNER = text


def read_constance(request):
    return config.BANNER


def write_solo(request, text):
    Options(banner=text).save()


def read_solo(request):
    return Options.get_solo().banner


@cache_memoize(300)
def last_name():
    return User.objects.get(username="memoized").last_name


def write_memoize(request, text):
    User.objects.update_or_create(username="memoized", defaults={"last_name": text})
    last_name.invalidate()


def read_memoize(request):
    return last_name()


def write_cached_db(request, text):
    session = cached_db.SessionStore("0123456789")
    if not session.exists(session.session_key):
        session.save(must_create=True)
    session["text"] = text
    session.save()


def read_cached_db(request):
    return cached_db.SessionStore("0123456789")["text"]


def write_wagtail(request, text):
    if not Page.objects.exists():
        Locale.objects.create(language_code="en")
        Page.add_root(title="Home", slug="home")
    Site.objects.update_or_create(id=1, defaults={"hostname": text, "root_page": Page.objects.get()})


def read_wagtail(request):
    return Site.get_site_root_paths()[0].root_url.removeprefix("http://")


def create_image(request):
    file = io.BytesIO()
    Pillow.new("RGB", (40, 40)).save(file, "PNG")
    collection = Collection.get_first_root_node() or Collection.add_root(name="Root")
    image = Image.objects.create(title="tea", file=ImageFile(file, "tea.png"), collection=collection)
    return image.id, image.file.name


def rendition(request, id):
    return Image.objects.get(id=id).get_rendition("width-10").width


def sorl_thumbnail(request, name):
    return thumbnail.get_thumbnail(name, "10").width


def delete_thumbnail(request, name):
    thumbnail.delete(name, delete_file=False)


def compress(request, color):
    """Return the HTML, and whether django-compressor had to build it."""
    source = "{% load compress %}{% compress css inline %}<style>p { color: {{ color }} }</style>{% endcompress %}"
    with mock.patch.object(CssCompressor, "output", autospec=True, side_effect=CssCompressor.output) as output:
        return Template(source).render(Context({"color": color})), output.called


def render_select2(request):
    form = UserForm()
    str(form)
    return form.fields["user"].widget.field_id


class UserForm(forms.Form):
    user = forms.ModelChoiceField(User.objects.order_by("id"), widget=ModelSelect2Widget(search_fields=["username"]))


urlpatterns = [
    path("do/<name>", do),
    path("page/<name>", cache_page(300)(lambda request, name: HttpResponse(name))),
    path("large/<name>", cache_page(300)(lambda request, name: HttpResponse(os.urandom(100_000).hex()))),
    path("throttled", Throttled.as_view()),
    path("rate-limited", rate_limited),
    path("accounts/", include("allauth.urls")),
    path("select2/", include("django_select2.urls")),
]
