// The handler of /remote. See ../doc.go for the commands.
"use strict";

const { AsyncResource } = require("node:async_hooks");
const { promisify } = require("node:util");

const names = (session) => Object.keys(session).filter((name) => name !== "cookie");

// The asynchronous context of no request, as in a callback from a connection pool.
const outsideRequests = new AsyncResource("outside");

const commands = {
  elsewhere: (req, op, ...args) => outsideRequests.runInAsyncScope(commands[op], null, req, ...args),
  get({ session, held }, name) {
    held.set(name, session[name]);
    return held.get(name);
  },
  names: ({ session }) => names(session),
  values: ({ session }) => Object.fromEntries(Object.entries(session).filter(([name]) => name !== "cookie")),
  pop({ session }, name) {
    const value = session[name];
    delete session[name];
    return value;
  },
  set({ session }, name, value) {
    session[name] = JSON.parse(value);
  },
  edit: (req, name, value) => commands.alter(req, name, value),
  alter({ held }, name, value) {
    const object = held.get(name);
    for (const member of Object.keys(object)) delete object[member];
    Object.assign(object, JSON.parse(value));
  },
  reassign({ session, held }, name) {
    session[name] = held.get(name);
  },
  delete({ session }, name) {
    delete session[name];
  },
  clear({ session }) {
    for (const name of names(session)) delete session[name];
  },
  async save({ session }) {
    await promisify(session.save).call(session);
  },
  lock: (req) => req.sessionStore.withLock(req, () => runUntilEnd(req, "")),
  user: ({ session }) => session.passport?.user,
  bind({ session }, user) {
    session.passport = { user };
  },
  logout({ session }) {
    delete session.passport?.user;
  },
  async destroy({ session }) {
    await promisify(session.destroy).call(session);
  },
  rotate: (req) => regenerate(req, {}),
  login: (req, user) => regenerate(req, { passport: { user } }),
};

// Takes the steps of Passport's login with keepSessionInfo.
async function regenerate(req, added) {
  const kept = commands.values(req);
  await promisify(req.session.regenerate).call(req.session);
  Object.assign(req.session, kept, added);
  await commands.save(req);
}

function runCommands(req) {
  req.held = new Map(); // what get has returned
  return runUntilEnd(req, String(decodeURIComponent(req.headers.cookie ?? "").includes(req.sessionID)));
}

// Posts body, and runs commands until the end of the handler or of its locked block.
async function runUntilEnd(req, body) {
  let lastError;
  for (;;) {
    const response = await fetch(`${process.env.GATE}/remote/${req.query.id}`, { method: "POST", body });
    const [op, ...args] = (await response.text()).split(" ");
    if (!op || op === "unlock") return;
    if (op === "throw") throw lastError;
    try {
      body = JSON.stringify(await commands[op](req, ...args));
    } catch (error) {
      lastError = error;
      body = [409, 503].includes(error.status) ? "refused" : error.stack;
    }
  }
}

module.exports = { runCommands };
