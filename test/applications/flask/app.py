"""The Flask application of the scenario suite and the benchmarks. Serve app:wsgi.

SESSIONS selects the session store: klatch (the default), cookie for Flask's own, or Flask-Session with memory, redis or
no-refresh-redis. The last two need REDIS_URL.
"""

import os

import oauth
import routes
from flask import Flask, request, session
from flask_login import LoginManager, UserMixin, current_user, login_user, logout_user
from oauth import expiring, refresh

wsgi = app = Flask(__name__)
app.secret_key = routes.SECRET_KEY

if routes.SESSIONS == "klatch":
    from klatch.flask import Klatch, lock, rotate

    app.config["KLATCH_APPLICATION"] = routes.APPLICATION
    app.config["KLATCH_LOCK_PATHS"] = routes.lock_paths("KLATCH_LOCK_PATHS = ")
    Klatch(app)
elif routes.SESSIONS == "cookie":

    def rotate():
        """A signed cookie has no ID, so only set it again."""
        session.modified = True
else:
    from cachelib import SimpleCache
    from flask_session import Session
    from redis import Redis

    if routes.SESSIONS.endswith("redis"):
        app.config.update(SESSION_TYPE="redis", SESSION_REDIS=Redis.from_url(os.environ["REDIS_URL"]))
    else:
        app.config.update(SESSION_TYPE="cachelib", SESSION_CACHELIB=SimpleCache())
    # By default, even a request that only reads saves the session, which is slower and undoes other requests' changes.
    app.config["SESSION_REFRESH_EACH_REQUEST"] = routes.SESSIONS != "no-refresh-redis"
    app.config["SESSION_PERMANENT"] = False  # as in Flask itself, and with klatch
    Session(app)

    def rotate():
        app.session_interface.regenerate(session)


class User(UserMixin):
    def __init__(self, name):
        self.id = name


LoginManager(app).user_loader(User)


@app.get("/readyz")
@app.get("/style.css")
def without_session():
    return ""


@app.post("/login")
def login():
    if request.form["password"] != "secret":
        return "", 401
    login_user(User(request.form["username"]))
    return ""


@app.post("/logout")
def logout():
    logout_user()
    session.clear()
    return ""


@app.post("/renew")
def renew():
    user = User(current_user.id)
    routes.pause(request.args)
    if request.args.get("flush"):
        session.clear()
    else:
        rotate()
    login_user(user)
    return ""


@app.route("/<any(app, list, object):resource>", methods=["GET", "POST", "PUT", "DELETE"])
@app.put("/locked/<any(app, list, object):resource>")
def serve(resource):
    query = request.args
    status, report = routes.serve(session, request.method, resource, query, user_name, session.clear)
    if report is None:
        return "", status, {"Location": "/app"}
    if "stream" in query:
        return routes.stream(query["stream"], report), status, {"Content-Type": "application/json"}
    return report, status


@app.put("/block/<resource>")
def serve_in_block(resource):
    with lock():
        return serve(resource)


def user_name():
    return current_user.get_id() or ""


@app.route("/remote", methods=["GET", "POST"])
@app.route("/locked/remote", methods=["GET", "POST"])
@app.route("/remote/<path:route>", methods=["GET", "POST"])
def remote(route=None):
    own_session = session._get_current_object()  # the proxy works only on the request's thread

    def save():
        with lock():
            pass

    def bind(user):
        own_session["_user_id"] = user

    commands = {
        "save": save,
        "lock": lambda: lock(),  # which Flask-Session lacks
        "user": lambda: own_session.get("_user_id"),
        "rotate": rotate,
        "bind": bind,
        "logout": logout_user,
        "destroy": own_session.clear,
    }
    routes.remote(own_session, request.args["id"], bool(own_session), commands)
    return "done", int(request.args["status"]), {"Location": "/app"}


@app.put("/tokens")
def expire_tokens():
    return oauth.expire_tokens(session, request.args)


@app.route("/api", methods=["GET", "POST"])
@app.get("/locked/api")
def call_api():
    return oauth.serve(session, request.args, access_token)


def access_token():
    if expiring(session["tokens"]):
        with lock():
            if expiring(session["tokens"]):  # another request may have refreshed them
                session["tokens"] = refresh(session["tokens"]["refresh_token"])
    return session["tokens"]["access_token"]
