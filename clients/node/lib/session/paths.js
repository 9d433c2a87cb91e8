"use strict";

const { METHODS } = require("node:http");
const querystring = require("node:querystring");
const { checkOption } = require("../client/errors.js");

const LOCK_PATH = /^(?:(?<method>\S+) )?(?<prefix>\/.*)$/;
// These would match no request: a route pattern, a query, a list, and a path that browsers or servers would normalize.
const NOT_A_PREFIX = /[*:{<[(|\\]|[$\s]$|[?#]|[,; ]\/|\/\/|\/\.\.?(\/|$)/;
const FIXED_LENGTH_PATTERN = /^[\w/:.~-]+$/; // without wildcards and optional parts
const MAX_ROUTE_LENGTH = 200;

/**
 * Returns a test for the requests that lock their session. So that no visitor can avoid a lock, `lockPaths` match every
 * spelling that Express may route to the same handler, and `noLockPaths` match only as a browser spells them. Likewise,
 * after method-override either method can lock a request, but both must be exempt.
 */
function lockMatcher(lockPaths, noLockPaths) {
  const normalize = (path) => `${querystring.unescape(path)}/`.toLowerCase().replace(/\/+/g, "/");
  const locked = parsePaths("lockPaths", lockPaths, normalize);
  const exempt = parsePaths("noLockPaths", noLockPaths, asBrowserSendsIt);
  return (req) => {
    if (locked.length === 0) return false;
    const path = pathOf(req);
    const methods = [req.method.toUpperCase()];
    if (req.originalMethod) methods.push(req.originalMethod);
    if (methods.every((method) => matches(exempt, method, `${path}/`))) return false;
    return methods.some((method) => matches(locked, method, normalize(path)));
  };
}

/** Returns a prefix with its special characters percent-encoded, and with a final slash. */
function asBrowserSendsIt(prefix) {
  const { pathname } = new URL(prefix, "http://localhost");
  return pathname.endsWith("/") ? pathname : `${pathname}/`;
}

function parsePaths(option, entries, normalize) {
  const usage = `${option} must be path prefixes without patterns, each with an optional method: ["/cart", "POST /"]`;
  checkOption(Array.isArray(entries), usage);
  return entries.map((entry) => {
    checkOption(typeof entry === "string" && LOCK_PATH.test(entry), usage);
    const { method, prefix } = LOCK_PATH.exec(entry).groups;
    checkOption(!method || METHODS.includes(method), usage);
    checkOption(!NOT_A_PREFIX.test(prefix), usage);
    return { method, prefix: normalize(prefix) };
  });
}

function matches(entries, method, path) {
  const covers = (listed) => !listed || listed === method || (listed === "GET" && method === "HEAD");
  return entries.some((entry) => covers(entry.method) && path.startsWith(entry.prefix));
}

/** Returns the fields of a snapshot that name a request in the list of conflicts. */
function describeRequest(req) {
  if (!req?.url) return {};
  // A lock for POST covers a form wherever method-override is mounted. One for the new method may not.
  const method = req.originalMethod === "POST" ? "POST" : req.method?.toUpperCase();
  const route = routeOf(req).slice(0, MAX_ROUTE_LENGTH);
  return { framework: "express", method, route: route.startsWith("/") ? route : undefined };
}

/** Returns the route's pattern, or else the path. Express does not keep the pattern at which a router is mounted. */
function routeOf(req) {
  const pattern = req.route?.path;
  if (typeof pattern !== "string" || !pattern.startsWith("/")) return pathOf(req);
  if (!FIXED_LENGTH_PATTERN.test(pattern)) return (req.baseUrl ?? "") + pattern;
  // Not req.baseUrl, which Express has reset by the time that a later middleware or an error handler responds.
  const segments = pathOf(req).split("/").filter(Boolean);
  const tail = pattern.split("/").filter(Boolean);
  const mount = segments.slice(0, Math.max(0, segments.length - tail.length));
  return `/${[...mount, ...tail].join("/")}`;
}

/** Without Express, there is only the request's target, which can be an absolute URL. */
function pathOf(req) {
  return (req.baseUrl ?? "") + (req.path ?? req.url.split(/[?#]/)[0].replace(/^[^/]+:\/\/[^/]*/, ""));
}

module.exports = { describeRequest, lockMatcher };
