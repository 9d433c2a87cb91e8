"use strict";

// An application that throws from every callback. hostile.test.js runs it as a child process, with the name of
// Express's package and "middleware" or "plain" as its arguments.

const { once } = require("node:events");
const { setImmediate: yieldTurn } = require("node:timers/promises");
const { KlatchStore } = require("connect-klatch");
const expressSession = require("express-session");
const passport = require("passport");

const [expressPackage, mode] = process.argv.slice(2);

const store = new KlatchStore({
  application: "test",
  lockPaths: mode === "plain" ? [] : ["/locked"],
  logger: { info() {}, warn() {} },
  onError(error) {
    throw error;
  },
});

/** Changes the session in a way that depends on it, so that overlapping requests conflict. */
function spend({ session, query }) {
  session[query.attribute] = (session.credit ?? 0) + (session[query.attribute] ?? 0) + 1;
}

const operations = {
  change(req, callback) {
    spend(req);
    req.sessionStore.touch(req.sessionID, req.session, callback);
  },
  save(req, callback) {
    spend(req);
    req.session.save(callback);
  },
  remove(req, callback) {
    delete req.session.credit;
    req.session.save(callback);
  },
  block(req, callback) {
    if (mode === "plain") return operations.save(req, callback);
    function onError(error) {
      // The store cannot see an error that a route passes on itself. After the headers, the request would keep its lock
      // for 30 seconds, which locks.test.js covers.
      if (req.res.headersSent) req.res.destroy();
      req.next(error);
    }
    store.withLock(req, () => spend(req)).then(() => operations.save(req, callback), onError);
  },
  regenerate: (req, callback) => req.session.regenerate(callback),
  destroy: (req, callback) => req.session.destroy(callback),
  reload: (req, callback) => req.session.reload(callback),
  get: (req, callback) => store.get(req.sessionID, callback),
  set: (req, callback) => req.sessionStore.set(req.sessionID, { ...req.session, copied: true }, callback),
  load(req, callback) {
    req.sessionStore.load(req.sessionID, (error, session) => {
      if (error) throw error;
      Object.assign(session, { loaded: Math.random() }).save(callback); // throws if the session has ended
    });
  },
  login: (req, callback) => req.login(req.user ?? req.query.user, { keepSessionInfo: true }, callback),
  logout: (req, callback) => req.logout(callback),
};

/** Runs the operations one after another, and then calls `done`. */
function run(req, [name, ...rest], done) {
  if (!name || !req.session) return done();
  function callback(error) {
    if (error) throw error;
    run(req, rest, done);
  }
  // Passport and `reload` discard what their callback returns, so no store can catch its rejection.
  const isAsync = req.query.async === "true" && !["login", "logout", "reload"].includes(name);
  operations[name](req, isAsync ? async (error) => callback(await error) : callback);
}

function fail() {
  throw new Error("a bug");
}

const responses = {
  page: (req, res, steps) => run(req, steps, () => res.send("done")),
  redirect: (req, res, steps) => run(req, steps, () => res.redirect("/")),
  bug: (req, res, steps) => run(req, steps, fail),
  bugAfterResponse: (req, res, steps) => run(req, steps, () => fail(res.send("done"))),
  withoutWaiting(req, res, steps) {
    run(req, steps, fail);
    res.redirect("/");
  },
  afterResponse(req, res, steps) {
    res.on("finish", () => run(req, steps, fail)).send("done");
  },
  stream(req, res, steps) {
    res.write("a", (error) => error && fail());
    run(req, steps, () => res.end("b"));
  },
};

passport.serializeUser((user, done) => done(null, user));
passport.deserializeUser((user, done) => done(null, user));

const options = { secret: "secret", resave: false, saveUninitialized: false, cookie: { maxAge: 600_000 } };
const app = require(expressPackage)().set("env", "test");
app.use(mode === "plain" ? expressSession({ ...options, store }) : store.middleware(options), passport.session());
app.use((req, res, next) => {
  res.writeProcessing(); // tells the visitor that the request has its session
  once(req.resume(), "end").then(() => next(), next); // and lets him decide when it goes on
});
app.use((req, res) => responses[req.query.response](req, res, req.query.steps.split(",")));
app.use(async (error, req, res, next) => {
  if (res.headersSent) return next(error);
  await yieldTurn(); // if the error handlers ran twice at once, the second response would be an unhandled rejection
  res.status(error.status ?? 500).send(error.message);
});

const server = app.listen(0, "127.0.0.1", () => process.send(server.address().port));
process.on("disconnect", () => process.exit());
