// The scenario suite's application for Express and Passport. Only sessions() knows where sessions are kept.
"use strict";

const { randomBytes, randomInt } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");
const { promisify } = require("node:util");
const express = require("express");
const passport = require("passport");
const { Strategy } = require("passport-local");
const { callApi, expireTokens, stamp } = require("./oauth.cjs");
const { runCommands } = require("./remote.cjs");

const { ADDRESS, APPLICATION, CACHES, DATABASE_URL, GATE, NAME, REDIS_URL, SENTINELS, SESSIONS } = process.env;

function redisClient() {
  const redis = require("redis");
  if (SESSIONS !== "sentinel") return redis.createClient({ url: REDIS_URL });
  const sentinelRootNodes = SENTINELS.split(",").map((address) => {
    const [host, port] = address.split(":");
    return { host, port: Number(port) };
  });
  return redis.createSentinel({ name: "sessions", sentinelRootNodes });
}

let klatchStore;

function sessions() {
  const options = { secret: "the same on all instances", resave: false, saveUninitialized: false };
  if (SESSIONS === "memory") return require("express-session")(options);
  if (REDIS_URL || SESSIONS === "sentinel") {
    const { RedisStore } = require("../../../clients/node/test/connect-redis.mjs");
    const client = redisClient();
    client.on("error", console.error).connect();
    const store = new RedisStore({ client, disableTouch: SESSIONS === "no-touch-redis" });
    return require("express-session")({ ...options, store });
  }
  if (SESSIONS === "database") {
    const PostgresStore = require("connect-pg-simple")(require("express-session"));
    const store = new PostgresStore({ conString: DATABASE_URL, createTableIfMissing: true });
    return require("express-session")({ ...options, store });
  }
  const { KlatchStore } = require("../../../clients/node");
  const application = APPLICATION || "default";
  if (SESSIONS === "plain") return require("express-session")({ ...options, store: new KlatchStore({ application }) });
  const advice = require("node:vm").runInThisContext(`({ ${process.env.ADVICE ?? ""} })`);
  klatchStore = new KlatchStore({ application, lockPaths: ["/locked"], ...advice });
  return klatchStore.middleware(options);
}

const microseconds = () => Math.round((performance.timeOrigin + performance.now()) * 1000);
const randomText = (length) => randomBytes(length).toString("base64url").slice(0, length);
const countAttributes = (session) => Object.keys(session).filter((name) => /^a\d+$/.test(name)).length;
const passGate = (id) => fetch(`${GATE}/${id}`).then((response) => response.text());

// Returns a route that applies change to the session, and describes the result.
function route(change) {
  return async (req, res) => {
    const { query, session } = req;
    const began = microseconds();
    if (req.method !== "POST" && session.created === undefined) return res.sendStatus(404);
    if (query.gate) await passGate(query.gate);
    if (query.sleep) await sleep(Number(query.sleep));
    await change(session, query);
    if (query.redirect) return res.redirect(303, "/app");
    res.status(req.method === "POST" ? 201 : 200).type("json");
    if (query.stream) {
      res.write(" ");
      await passGate(query.stream);
    }
    const result = {
      node: NAME,
      user: req.user?.id ?? "",
      value: session[query.name]?.toString(),
      came: res.locals.came,
      began,
      ended: microseconds(),
    };
    if (req.method !== "PUT") {
      result.attributes = countAttributes(session);
      result.list = session.list;
      result.object = session.object;
    }
    res.end(JSON.stringify(result));
  };
}

function create(session, { attributes = 10, size = 100 }) {
  session.created = Number(attributes);
  for (let i = 0; i < Number(attributes); i++) session[`a${i}`] = randomText(Number(size));
}

function read() {}

function set(session, { name, value, add }) {
  name ||= `a${randomInt(session.created)}`;
  if (add) {
    session[name] = Number(session[name] ?? 0) + Number(add);
  } else {
    session[name] = value ?? randomText(Math.max(16, session[name]?.length ?? 0));
  }
}

function append(session, { value }) {
  session.list ??= [];
  session.list.push(value);
}

function setMember(session, { name, value }) {
  session.object ??= {};
  session.object[name] = value;
}

function destroy(session) {
  return new Promise((resolve, reject) => session.destroy((error) => (error ? reject(error) : resolve())));
}

passport.use(new Strategy((id, password, done) => done(null, password === "secret" && { id })));
passport.serializeUser((user, done) => done(null, user.id));
passport.deserializeUser((id, done) => done(null, { id }));

const app = express();
app.get(["/readyz", "/style.css"], (req, res) => res.end());
app.use((req, res, next) => {
  res.locals.came = microseconds();
  next();
});
app.use(sessions());
if (CACHES) app.use(require("./cache.cjs")(klatchStore));
app.use(passport.session());
app.get("/app", route(read));
app.post("/app", route(create));
app.delete("/app", route(destroy));
app.put("{/locked}/app", route(set));
app.put("{/locked}/list", route(append));
app.put("{/locked}/object", route(setMember));
app.put("/tokens", expireTokens);
app.all("{/locked}/api", stamp, callApi);
app.all("{/locked}/remote{/*route}", async (req, res) => {
  await runCommands(req);
  res.status(Number(req.query.status)).location("/app").send("done");
});
app.post("/login", express.urlencoded(), passport.authenticate("local", { keepSessionInfo: true }), (req, res) => {
  res.end();
});
app.post("/login-in-place", express.urlencoded(), (req, res) => {
  req.session.passport = { user: req.body.username };
  res.end();
});
app.post("/renew", async (req, res) => {
  const { query, user } = req;
  if (query.gate) await passGate(query.gate);
  if (query.flush) await promisify(req.logout).call(req);
  await promisify(req.login).call(req, user);
  res.end();
});
app.post("/logout", (req, res, next) => req.logout((error) => (error ? next(error) : res.end())));
// Express's default handler logs every error.
app.use((error, req, res, next) => {
  if (error.status !== 503 || res.headersSent) return next(error);
  res.status(503).send(error.message);
});

const { hostname, port } = new URL(`http://${ADDRESS}`);
const server = app.listen(port, hostname);
server.keepAliveTimeout = 0; // closing an idle connection would race with the load balancer's next request
