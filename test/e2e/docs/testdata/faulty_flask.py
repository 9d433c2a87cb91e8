"""A Flask application with Flask-Login, and the fault that FAULT names."""

import os

from flask import Flask, make_response, request
from flask_login import LoginManager, UserMixin, current_user, login_user

from klatch.flask import Klatch

FAULT = os.environ["FAULT"]
logins = {}

app = Flask(__name__)
app.secret_key = "secret"
app.config["KLATCH_APPLICATION"] = "shop"
if FAULT == "unknown-user":
    app.config["KLATCH_USER"] = "account"
app.config["KLATCH_IN_MEMORY"] = FAULT == "overridden"
Klatch(app)


class User(UserMixin):
    def __init__(self, name):
        self.id = name


@app.get("/login")
def login():
    logins["ann"] = User("ann")
    login_user(logins["ann"], remember=FAULT == "none")
    response = make_response()
    if FAULT == "remember-me":
        response.set_cookie("remember", "ann")
    return response


@app.get("/")
def home():
    return current_user.get_id() or request.cookies.get("remember", "")


LoginManager(app).user_loader(logins.get if FAULT == "static-map" else User)
app.run(port=int(os.environ["PORT"]))
