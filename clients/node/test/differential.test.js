"use strict";

// Runs generated sequences of requests, socket messages and background jobs on connect-redis and on klatch, and compares
// what the application and the browser see. SEQUENCES sets their number, and SEED the first seed.
//
// The README lists the differences. Those that matter here are marked "Difference".

const assert = require("node:assert/strict");
const { createHash } = require("node:crypto");
const { after, before, test } = require("node:test");
const { setTimeout: sleep } = require("node:timers/promises");
const { isDeepStrictEqual } = require("node:util");
const { RedisStore } = require("./connect-redis.mjs");
const { credential } = require("../lib/session/stored-session.js");
const { Random, forEachSeed } = require("./random.js");
const { copyToNewId, invoke, send, startNode, startRedis, startSite } = require("./site.js");

const HOUR = 3_600_000;

let node;
let redis;
before(async () => ([node, redis] = await Promise.all([startNode(), startRedis()])));
after(() => Promise.all([node.stop(), redis.stop()]));

// Each operation draws its arguments from r, which yields the same numbers on both sides.
const edits = {
  assign: ({ session }, r) => (r.objectIn(session)[r.name()] = r.value()),
  remove: ({ session }, r) => delete r.objectIn(session)[r.name()],
  container: ({ session }, r) => ((session.cart ??= {})[r.name()] = r.value()),
  push: ({ session }, r) => (session.list ??= []).push(r.value()),
  shift: ({ session }) => session.list?.shift(),
  splice: ({ session }, r) => session.list?.splice(r.below(2), r.below(2), r.value(), r.value()),
  sort: ({ session }) => session.list?.sort().reverse(),
  inherit: ({ session }, r) => (Object.create(session.cart ?? null)[r.name()] = r.value()),
  clone: ({ session }, r) => (session[r.name()] = structuredClone(session[r.name()])),
  setUser: ({ session }, r) => (session.userId = r.pick([r.user(), r.user(), null, undefined])),
};

const writes = {
  ...edits,
  save: ({ session }) => invoke(session, "save"),
  touch: ({ session }) => session.touch(),
  destroy: ({ session }) => invoke(session, "destroy"),
  regenerate: ({ session }) => invoke(session, "regenerate"),
  copyToNewId,
  async saveAndContinue({ session }, r) {
    session.userId = r.user();
    await invoke(session, "save");
    session.needsOtp = true;
  },
};

const socketOperations = { ...writes, reload: ({ session }) => invoke(session, "reload") };

const requestOperations = {
  ...socketOperations,
  login: (req, r) => invoke(req, "login", r.pick([r.user(), { mail: "x" }]), { keepSessionInfo: r.flip() }),
  loginAgain: (req, r) => invoke(req, "login", req.user ?? r.user(), { keepSessionInfo: r.flip() }),
  logout: (req, r) => invoke(req, "logout", { keepSessionInfo: r.flip() }),
  maxAge: ({ session }, r) => (session.cookie.maxAge = r.pick([HOUR, 100 * HOUR, null])),
  expires: ({ session }, r) => (session.cookie.expires = r.pick([false, new Date(Date.now() + 10 * HOUR)])),
  sameSite: ({ session }, r) => (session.cookie.sameSite = r.pick(["lax", "strict"])),
  unset: (req) => (req.session = null),
  generate: (req) => req.sessionStore.generate(req),
  saveWithoutWaiting: ({ session }) => session.save(),
  get: async (req, r, log) => log(describe(await invoke(req.sessionStore, "get", req.sessionID))),
};

const jobs = {
  get: (store, id) => invoke(store, "get", id),
  destroy: (store, id) => invoke(store, "destroy", id),
  async edit(store, id, r) {
    const session = await invoke(store, r.pick(["get", "load"]), id);
    if (!session) return; // Difference: an ID that has ended cannot be used again.
    r.pick(Object.values(edits))({ session }, r);
    await invoke(store, "set", id, r.flip() ? session : JSON.parse(JSON.stringify(session)));
  },
  async touch(store, id) {
    const session = await invoke(store, "load", id);
    if (session) await invoke(store, "touch", id, session.touch());
  },
};

/** One side of the comparison. It notes in `seen` whatever must be the same on the other. */
class Side {
  seen = [];
  cookie; // the session cookie in the last response
  ids = [];
  changedId = false; // whether a login in the last step has changed the ID by itself
  #latest = new Map(); // for each ID that the stock store would have kept, the one that has replaced it
  #seed;
  #random;
  #site;
  #browser;

  constructor(seed, site) {
    this.#seed = seed;
    this.#random = new Random(seed);
    this.#site = site;
    this.#browser = site.browser();
    this.configure();
  }

  async step(name) {
    this.seen = [name];
    this.cookie = undefined;
    this.changedId = false;
    const before = this.id && stockId(this.id);
    const issued = this.ids.length;
    await this[name](this.#random);
    for (const id of new Set([before, ...this.ids.slice(issued)])) {
      if (id)
        this.seen.push({ id, stored: describe(await invoke(this.#site.store, "get", this.#latest.get(id) ?? id)) });
    }
  }

  configure(r = this.#random) {
    const shape = r.pick([(id) => id.slice(0, 32), (id) => id.slice(0, 21), (id) => `shop:${id}`]);
    const settings = {
      resave: r.flip(),
      rolling: r.flip(),
      saveUninitialized: r.flip(),
      unset: r.pick(["keep", "destroy"]),
      cookie: { maxAge: r.pick([null, HOUR, 1000 * HOUR]), httpOnly: r.flip(), secure: r.pick([false, "auto"]) },
    };
    const genid = ({ sessionID }) => {
      // Difference: the middleware changes the ID at a login. Such an ID gets a suffix, which the comparison ignores.
      if (new Error().stack.includes("IdChange.draw")) {
        this.changedId = true;
        this.#latest.set(stockId(sessionID), `${sessionID}~`);
        return `${sessionID}~`;
      }
      this.ids.push(shape(createHash("sha256").update(`${this.#seed} ${this.ids.length}`).digest("base64url")));
      return this.ids.at(-1);
    };
    this.seen.push(settings);
    this.#site.configure({ ...settings, genid });
  }

  request(r) {
    return this.#visit(async (req, res) => {
      await this.#run(requestOperations, req);
      r.pick([() => res.send("text"), () => res.redirect("/"), () => res.writeHead(404).end()])();
    });
  }

  /** Difference: changes are saved before the headers, so reload and unset cannot discard them afterwards. */
  stream() {
    return this.#visit(async (req, res) => {
      await this.#run(requestOperations, req);
      const hadValues = req.session && !isEmpty(req.session);
      await invoke(res, "write", "a");
      await this.#run(writes, req);
      // For the same reason, a new session that is emptied now has been stored, whereas Redis would never get it.
      if (hadValues && req.session && isEmpty(req.session)) req.session.emptied = true;
      res.end("b");
    });
  }

  async socket() {
    const req = { url: "/", headers: { cookie: this.#browser.cookieHeader } };
    await invoke(this.#site, "middleware", req, {});
    await this.#run(socketOperations, req);
    if (req.session) await invoke(req.session, "save");
  }

  async job(r) {
    const name = r.pick(Object.keys(jobs));
    this.seen.push(name);
    if (this.id) await jobs[name](this.#site.store, this.id, r);
  }

  /** Lets the session expire, while a job keeps reading it. */
  async wait(r) {
    const maxAge = r.pick([0, 1000]);
    await this.#browser.visit(({ session }) => {
      session.cookie.maxAge = maxAge;
      if (r.flip()) session.expiring = true;
    });
    for (let i = 0; i < 4; i++) await Promise.all([sleep(0.4 * maxAge), invoke(this.#site.store, "get", `${this.id}`)]);
  }

  async #visit(handler) {
    const { status, body, headers } = await this.#browser.visit(handler);
    this.seen.push({ status, body });
    const cookie = headers["set-cookie"]?.find((line) => line.startsWith("connect.sid=s"));
    this.cookie = cookie?.replace(/(?<=Expires=)[^;]+/, (date) => hours(Date.parse(date) - Date.now()));
    if (cookie) this.id = decodeURIComponent(cookie).match(/=s:([^.]+)/)[1];
  }

  async #run(operations, req) {
    const log = (value) => this.seen.push(value);
    log({ id: stockId(req.sessionID), session: describe(req.session), user: JSON.stringify(req.user) });
    for (let n = this.#random.below(5); n > 0 && req.session; n--) {
      const name = this.#random.pick(Object.keys(operations));
      log(name);
      try {
        await operations[name](req, this.#random, log);
      } catch (error) {
        log(error.message);
      }
      log({ id: stockId(req.sessionID), session: describe(req.session) });
    }
  }
}

/**
 * Difference: a loaded cookie expires with its session. In connect-redis, it keeps the date of the last save, which a
 * later touch has made wrong, and a save of that cookie restores the earlier TTL.
 */
class StockStore extends RedisStore {
  async get(id, callback) {
    const [session, left] = await Promise.all([super.get(id), redis.client.pTTL(`sess:${id}`)]);
    if (session?.cookie.expires) session.cookie.expires = new Date(Date.now() + left).toJSON();
    callback(null, session);
  }
}

const stockId = (id) => id.replace(/~+$/, "");

const isEmpty = (session) => Object.keys(describe(session)).join() === "cookie";

const hours = (milliseconds) => Math.round(milliseconds / HOUR) + 0;

/** Differences: the order of the top-level properties, and the expiry date in a loaded cookie. */
function describe(session) {
  if (!session) return null;
  const { cookie, ...values } = JSON.parse(JSON.stringify(session));
  const texts = Object.entries(values).map(([name, value]) => [name, JSON.stringify(value)]);
  const { expires, originalMaxAge } = cookie;
  return {
    ...Object.fromEntries(texts),
    cookie: { ...cookie, expires: expires && typeof expires, originalMaxAge: originalMaxAge && hours(originalMaxAge) },
  };
}

/**
 * Difference: the middleware's change of the ID stores the cookie as the handler has left it, whereas express-session
 * skips a save that would change only the cookie. Corrects what the stock store has seen, and reports whether it had to.
 */
function expectLastCookie(seen) {
  const { stored } = seen.at(-1);
  const { session } = seen.findLast((entry) => Object.hasOwn(Object(entry), "session"));
  if (!stored || !session || isDeepStrictEqual(stored.cookie, session.cookie)) return false;
  stored.cookie = session.cookie;
  return true;
}

async function hoursLeft(id) {
  const { body } = await send(`${node.url}/v1/session?passive`, { headers: credential(id).header });
  const { idleSeconds = 0, replaced } = JSON.parse(body);
  return replaced ? 0 : hours(idleSeconds * 1000);
}

test("sequences have the same results as on connect-redis", { concurrency: 10 }, (t) =>
  forEachSeed(t, async (t, seed) => {
    const r = new Random(`steps ${seed}`);
    const options = { plain: r.flip(), user: r.pick([undefined, (session) => session.userId]), nodes: node.url };
    const store = new StockStore({ client: redis.client });
    const stock = new Side(seed, await startSite(t, node, { store, plain: true }));
    const klatch = new Side(seed, await startSite(t, node, options));
    const history = [`plain: ${options.plain}`, `user: ${options.user}`, JSON.stringify(stock.seen)];
    const steps = ["request", "request", "request", "request", "stream", "socket", "job", "configure"];
    try {
      for (let i = 0; i < 10; i++) {
        const step = r.below(40) === 0 ? "wait" : r.pick(steps);
        const { id } = stock;
        await Promise.all([stock.step(step), klatch.step(step)]);
        history.push(stock.seen.filter((entry) => typeof entry === "string").join(" "));
        const diverges = klatch.changedId && step === "request" && expectLastCookie(stock.seen);
        assert.deepEqual(klatch.seen, stock.seen);
        if (diverges) return;
        // Difference: the middleware may withhold a cookie that the browser has.
        const withheld = !options.plain && !klatch.cookie && stock.id === id;
        const idsDiffer = klatch.changedId || klatch.id !== stock.id;
        const unsigned = (cookie) => (idsDiffer ? cookie?.replace(/~*\.[^.;]+;/, ";") : cookie);
        if (!withheld && !(klatch.changedId && !stock.cookie))
          assert.equal(unsigned(klatch.cookie), unsigned(stock.cookie));
        if (stock.id && (step === "request" || step === "stream")) {
          assert.equal(await hoursLeft(klatch.id), hours(await redis.client.pTTL(`sess:${stock.id}`)));
        }
      }
    } catch (error) {
      t.diagnostic(history.join("; "));
      throw error;
    }
  }),
);
