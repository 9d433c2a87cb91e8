"use strict";

// The application of promotion.test.js. It sends its parent its URL, and then responds to each message with what the
// garbage collector has done since the previous one.

const v8 = require("node:v8");
const { KlatchStore } = require("connect-klatch");
const express = require("express");
const { Passport } = require("passport");

const passport = new Passport();
passport.serializeUser((user, done) => done(null, user.id));
passport.deserializeUser((id, done) => done(null, { id }));

const store = new KlatchStore({
  application: "test",
  discovery: false,
  lockPaths: ["/locked"],
  logger: { info() {}, warn: console.warn },
});
const app = express();
app.use(store.middleware({ secret: "secret", resave: false, saveUninitialized: false }), passport.session());

app.post("/login/:user", (req, res, next) => {
  req.login({ id: req.params.user }, (error) => {
    if (error) return next(error);
    req.session.visits = 0;
    req.session.cart = Array.from({ length: 10 }, (_, i) => `${i}`.repeat(100));
    res.end();
  });
});
app.get("/", (req, res) => res.json({ user: req.user.id, items: req.session.cart.length }));
app.post(["/", "/locked"], (req, res) => res.json({ user: req.user.id, visits: ++req.session.visits }));

app.post("/collect", (req, res) => {
  gc();
  res.end();
});

const oldBytes = () => v8.getHeapSpaceStatistics().find((space) => space.space_name === "old_space").space_used_size;

const profiler = new v8.GCProfiler();
let before = 0;
profiler.start();
process.on("message", () => {
  const collections = profiler.stop().statistics.map(({ gcType }) => gcType);
  process.send({ collections, promotedBytes: oldBytes() - before });
  before = oldBytes();
  profiler.start();
});
process.on("disconnect", () => process.exit());

const server = app.listen(0, "127.0.0.1", () => {
  process.send({ url: `http://127.0.0.1:${server.address().port}` });
});
server.keepAliveTimeout = 0;
