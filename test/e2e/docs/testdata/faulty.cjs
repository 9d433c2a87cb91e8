// An Express application with a hand-made login, and the fault that FAULT names.
"use strict";

const express = require("express");
const session = require("express-session");
const { KlatchStore } = require("../../../../clients/node");

const { FAULT, PORT } = process.env;
const options = { secret: "secret", resave: false, saveUninitialized: false };
const user = FAULT === "unknown-user" ? undefined : ({ account }) => account;
const store = new KlatchStore({ application: "shop", user });
const logins = new Map();

const app = express();
if (FAULT === "overridden") app.use(session(options));
app.use(store.middleware(options));
app.get("/login", (req, res) => {
  req.session.account = "ann";
  logins.set(req.sessionID, "ann");
  if (FAULT === "remember-me") res.cookie("remember", "ann");
  res.end();
});
app.get("/", (req, res) => {
  if (req.get("Cookie")?.includes("remember=ann")) req.session.account = "ann";
  res.send(FAULT === "static-map" ? logins.get(req.sessionID) : req.session.account);
});
app.listen(PORT, "127.0.0.1");
