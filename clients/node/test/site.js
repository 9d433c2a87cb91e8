"use strict";

const { spawn } = require("node:child_process");
const { once } = require("node:events");
const http = require("node:http");
const path = require("node:path");
const { createInterface } = require("node:readline");
const { text } = require("node:stream/consumers");
const { promisify } = require("node:util");
const { createGunzip } = require("node:zlib");
const { KlatchStore } = require("connect-klatch");
const { Passport } = require("passport");

const BINARY = process.env.KLATCH_BINARY || path.join(__dirname, "../../../bin/klatch");

/** Starts a klatch node, and returns its URL and a function that stops it. */
function startNode(...flags) {
  const defaults = ["--store=memory:", "--http=127.0.0.1:0", "--admin=", "--gossip=off"];
  const child = spawn(BINARY, ["serve", ...defaults, ...flags], { env: {}, stdio: ["ignore", "ignore", "pipe"] });
  const stop = () => child.kill("SIGKILL");
  process.on("exit", stop);
  return new Promise((resolve, reject) => {
    let log = "";
    child.on("error", reject);
    child.on("close", () => reject(new Error(`klatch has exited:\n${log}`)));
    createInterface(child.stderr).on("line", (line) => {
      log += `${line}\n`;
      if (line.includes("\tready\t")) resolve({ url: `http://${log.match(/"http": "(.+?)"/)[1]}`, stop });
    });
  });
}

async function listen(t, handler) {
  const server = http.createServer({ keepAliveTimeout: 0 }, handler).listen(0, "127.0.0.1");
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
 * the node in `calls`. `fault(call)` may return a status to respond with, or "drop" to lose the node's response.
 */
async function startSite(t, node, { express = require("express"), session, before = [], after = [], ...options } = {}) {
  const site = { calls: [], errors: [], handlers: [], fault: () => {} };
  const proxy = await listen(t, async (req, res) => {
    const { method, url, headers, socket } = req;
    if (url === "/readyz") return res.end("{}");
    const call = { line: `${method} ${url.replace(/.wait=\w+$/, "")}`, headers, socket };
    try {
      call.body = await text(req);
      site.calls.push(call);
      const fault = site.fault(call);
      if (typeof fault === "number") return res.writeHead(fault).end();
      const response = await send(node.url + url, { method, headers }, call.body);
      if (fault === "drop") return res.destroy();
      res.writeHead(response.status, response.headers).end(response.body);
    } catch {
      res.destroy(); // a call in the background has outlived the test
    }
  });
  site.store = new KlatchStore({
    nodes: proxy,
    discovery: false,
    logger: { info() {}, warn() {} },
    onError: (error) => site.errors.push(error),
    ...options,
  });
  t.after(() => site.store.close());
  site.middleware = site.store.middleware({ secret: "secret", ...session });

  const passport = new Passport();
  passport.serializeUser((user, done) => done(null, user));
  passport.deserializeUser((user, done) => done(null, user));
  const app = express().set("env", "test").set("trust proxy", true);
  app.use(...before, site.middleware, passport.session(), ...after, async (req, res, next) => {
    try {
      const handler = site.handlers[req.get("Handler")];
      await handler(req, res, next);
      if (handler.length < 2) res.json({ ...req.session, cookie: undefined, passport: undefined, user: req.user });
    } catch (error) {
      next(error);
    }
  });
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
  async visit(handler = () => {}, path = "/") {
    const headers = {
      Handler: this.site.handlers.push(handler) - 1,
      Cookie: this.cookieHeader,
      "Accept-Encoding": "gzip",
      "X-Forwarded-Proto": "https",
    };
    const response = await send(this.site.url, { path, headers });
    for (const cookie of response.headers["set-cookie"] ?? []) {
      const [name, value] = cookie.split(/[=;]/);
      if (value) this.cookies.set(name, value);
      else this.cookies.delete(name);
    }
    return response;
  }

  /** Starts a request, and waits until it has its session. The returned function lets it run handler and respond. */
  begin(handler = () => {}, path) {
    return new Promise((loaded) => {
      const response = this.visit(async (req) => {
        await new Promise((resume) => {
          loaded(() => {
            resume();
            return response;
          });
        });
        await handler(req);
      }, path);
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

module.exports = { invoke, listen, login, logout, send, set, startNode, startSite };
