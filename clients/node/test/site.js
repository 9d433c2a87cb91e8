"use strict";

const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { mkdtempSync, rmSync } = require("node:fs");
const http = require("node:http");
const { tmpdir } = require("node:os");
const path = require("node:path");
const { createInterface } = require("node:readline");
const { text } = require("node:stream/consumers");
const { promisify } = require("node:util");
const { createGunzip } = require("node:zlib");
const { KlatchStore } = require("connect-klatch");
const expressSession = require("express-session");
const { Passport } = require("passport");
const { acceptSocket } = require("./sockets.js");

const BINARY = process.env.KLATCH_BINARY || path.join(__dirname, "../../../bin/klatch");

/** Starts a klatch node, and returns its URL and a function that stops it. */
function startNode(...flags) {
  const defaults = ["--store=memory:", "--http=127.0.0.1:0", "--admin=", "--gossip=off"];
  const kept = defaults.filter((setting) => !flags.some((flag) => flag.split("=")[0] === setting.split("=")[0]));
  const child = spawn(BINARY, ["serve", ...kept, ...flags], { env: {}, stdio: ["ignore", "ignore", "pipe"] });
  const stop = () => child.kill("SIGKILL");
  process.on("exit", stop);
  return new Promise((resolve, reject) => {
    let log = "";
    child.on("error", reject);
    child.on("close", () => reject(new Error(`klatch has exited:\n${log}`)));
    createInterface(child.stderr).on("line", (line) => {
      log += `${line}\n`;
      if (!line.includes("\tready\t")) return;
      const [http, admin] = ["http", "admin"].map((name) => log.match(`"${name}": "(.+?)"`)?.[1]);
      resolve({ url: `http://${http}`, admin, stop, child });
    });
  });
}

/** Starts a Redis server, and returns a client and a function that stops both. */
async function startRedis() {
  const directory = mkdtempSync(path.join(tmpdir(), "redis-"));
  const socket = path.join(directory, "socket");
  const child = spawn("redis-server", ["--port", "0", "--unixsocket", socket, "--save", ""], { cwd: directory });
  process.on("exit", () => child.kill("SIGKILL"));
  await once(child, "spawn");
  for await (const line of createInterface(child.stdout)) if (/ready to accept/i.test(line)) break;
  const client = require("redis").createClient({ socket: { path: socket, reconnectStrategy: false } });
  await client.connect();
  function stop() {
    client.destroy();
    child.kill("SIGKILL");
    rmSync(directory, { recursive: true });
  }
  return { client, stop, child };
}

async function listen(t, handler, onUpgrade) {
  const server = http.createServer({ keepAliveTimeout: 0 }, handler).listen(0, "127.0.0.1");
  if (onUpgrade) server.on("upgrade", onUpgrade);
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

async function send(url, options, body) {
  const [response] = await once(http.request(url, options).end(body), "response");
  const decoded = response.headers["content-encoding"] ? response.pipe(createGunzip()) : response;
  return { status: response.statusCode, headers: response.headers, body: await text(decoded) };
}

/**
 * Starts an application whose requests run the handlers that the test passes to `visit`. A proxy records its calls to
 * the node in `calls`. `fault(call)` may return a status or a problem to respond with, or "drop" to lose the node's
 * response. A call waits for `delay(call)`, and its response for `hold(call, response)`, which may also change it. A
 * `plain` site uses `session({ store })` instead of the middleware. With `passport: false`, it has no Passport.
 */
async function startSite(t, node, settings = {}) {
  const { express = require("express"), plain, store, session, before = [], after = [], ...rest } = settings;
  const { passport: hasPassport = true, ...options } = rest;
  const site = { calls: [], errors: [], warnings: [], handlers: [], fault: () => {}, delay: () => {}, hold: () => {} };
  const proxy = await listen(t, forward, (upgrade) => acceptSocket(upgrade, forward));
  async function forward(req, res) {
    const { method, url, headers, socket } = req;
    if (url === "/readyz") return res.end("{}");
    const call = { line: `${method} ${url.replace(/.wait=\w+$/, "")}`, wait: url.split("wait=")[1], headers, socket };
    try {
      call.body = await text(req);
      site.calls.push(call);
      const fault = site.fault(call);
      if (typeof fault === "number") return res.writeHead(fault).end();
      if (fault?.status) return res.writeHead(fault.status).end(JSON.stringify(fault));
      await site.delay(call);
      const response = await send(node.url + url, { method, headers }, call.body);
      call.turn = response.headers["klatch-turn"];
      await site.hold(call, response);
      if (fault === "drop") return res.destroy();
      res.writeHead(response.status, response.headers).end(response.body);
    } catch {
      res.destroy(); // a call in the background has outlived the test
    }
  }
  site.store =
    store ??
    new KlatchStore({
      application: "test",
      nodes: proxy,
      discovery: false,
      logger: { info() {}, warn: (text) => site.warnings.push(text) },
      onError: (error) => site.errors.push(error),
      ...options,
    });
  t.after(() => site.store.close?.());
  site.configure = (changes) => {
    const all = { secret: "secret", resave: false, saveUninitialized: false, ...changes };
    site.middleware = plain ? expressSession({ ...all, store: site.store }) : site.store.middleware(all);
  };
  site.configure(session);

  const passport = new Passport();
  passport.serializeUser((user, done) => done(null, user));
  passport.deserializeUser((user, done) => done(null, user));
  const app = express().set("env", "test").set("trust proxy", true);
  const sessions = (req, res, next) => site.middleware(req, res, next);
  const logins = hasPassport ? [passport.session()] : [];
  app.use(...before, sessions, ...logins, ...after, async (req, res, next) => {
    try {
      const handler = site.handlers[req.get("Handler")];
      await handler(req, res, next);
      if (handler.length < 2) res.json({ ...req.session, cookie: undefined, passport: undefined, user: req.user });
    } catch (error) {
      next(error);
    }
  });
  // express-session reports a failed save after the headers, whereupon Express would reset the connection.
  if (plain) app.use((error, req, res, next) => (res.headersSent && !site.errorHandler) || next(error));
  app.use((error, req, res, next) => (site.errorHandler ? site.errorHandler(error, res) : next(error)));
  site.url = await listen(t, app);
  site.browser = (cookies) => new Browser(site, cookies);
  return site;
}

class Browser {
  constructor(site, cookies) {
    this.site = site;
    this.cookies = new Map(cookies);
  }

  get cookieHeader() {
    return [...this.cookies].map((pair) => pair.join("=")).join("; ");
  }

  /** Runs handler in a request. Unless it takes `res`, the response has the session's values and the user. */
  async visit(handler = () => {}, path = "/", method = "GET") {
    const headers = {
      Handler: this.site.handlers.push(handler) - 1,
      Cookie: this.cookieHeader,
      "Accept-Encoding": "gzip",
      "X-Forwarded-Proto": "https",
    };
    const response = await send(this.site.url, { path, method, headers });
    for (const cookie of response.headers["set-cookie"] ?? []) {
      const [name, value] = cookie.split(/[=;]/);
      if (value) this.cookies.set(name, value);
      else this.cookies.delete(name);
    }
    return response;
  }

  /**
   * Starts a request, and waits until it has its session. The returned function lets it run handler and respond. The
   * response omits the values, because showing them would read them.
   */
  begin(handler = () => {}, path, method) {
    return new Promise((loaded) => {
      const response = this.visit(run, path, method);
      async function run(req, res) {
        await new Promise((resume) => {
          loaded(() => {
            resume();
            return response;
          });
        });
        await handler(req, res);
        res.send("done");
      }
    });
  }

  async values() {
    return JSON.parse((await this.visit()).body);
  }
}

/** Calls a method that takes a callback. */
const invoke = (object, method, ...args) => promisify(object[method]).apply(object, args);

const set = (values) => (req) => Object.assign(req.session, values);
const login =
  (user, keepSessionInfo = true) =>
  (req) =>
    invoke(req, "login", user, { keepSessionInfo });
const logout = (req) => invoke(req, "logout");

function inOrder(...steps) {
  return async (req) => {
    for (const step of steps) await step(req);
  };
}

async function copyToNewId(req) {
  const old = req.session;
  await invoke(old, "regenerate");
  for (const name of Object.keys(old)) req.session[name] = old[name];
}

module.exports = {
  BINARY,
  copyToNewId,
  inOrder,
  invoke,
  listen,
  login,
  logout,
  send,
  set,
  startNode,
  startRedis,
  startSite,
};
