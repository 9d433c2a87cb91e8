"use strict";

const { METHODS } = require("node:http");
const querystring = require("node:querystring");
const { checkOption } = require("../client/errors.js");

const LOCK_PATH = /^(?:(?<method>\S+) )?(?<prefix>\/.*)$/;
// Finds entries that would match no request: a route pattern, a query, a list of paths, or a path with `//` or `..`.
const NOT_A_PREFIX = /[*{<[(|\\]|\/:|[$\s]$|[?#]|[,; ]\/|\/\/|\/\.\.?(\/|$)/;
const FIXED_LENGTH_PATTERN = /^[\w/:.~-]+$/; // a route pattern without wildcards and optional parts
const MAX_ROUTE_LENGTH = 200;
const PASSPORT = ["passport"];

/**
 * Returns a function that reports whether a request must lock its session.
 *
 * No visitor may avoid a lock by requesting `/CART` or `/%63art` in place of `/cart`. So `lockPaths` match every
 * spelling that Express may route to the same handler, whereas `noLockPaths` match only as a browser spells them.
 * Likewise, method-override gives a request two methods, the original and the new one. The request is locked if either
 * method matches `lockPaths`, and exempt only if both match `noLockPaths`.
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
  const usage = `${option} must be path prefixes without patterns, each with an optional method: ["/buy", "POST /pay"]`;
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

/**
 * Returns the request's framework, method and route, which a save sends so that the node can list its conflicts. It
 * also names Passport if the request has its methods. The node lets the last write of `messages` win only then, because
 * another application may keep a chat under that name.
 */
function describeRequest(req) {
  if (!req?.url) return {};
  // If the save conflicts, the node suggests a lock path with the method that is reported here. If method-override has
  // turned a POST into a DELETE, report the POST. A lock path for DELETE would work only if method-override is mounted
  // before store.middleware, whereas one for POST always works.
  const method = req.originalMethod === "POST" ? "POST" : req.method?.toUpperCase();
  const route = routeOf(req).slice(0, MAX_ROUTE_LENGTH);
  const libraries = typeof req.logIn === "function" && typeof req.isAuthenticated === "function" ? PASSPORT : undefined;
  return { framework: "express", method, route: route.startsWith("/") ? route : undefined, libraries };
}

/**
 * Returns the route's pattern, such as `/cart/:id`, or else the request's path. For a route in a mounted router, the
 * router's prefix is taken from the request's path, because Express does not keep the pattern at which a router is
 * mounted.
 */
function routeOf(req) {
  const pattern = req.route?.path;
  if (typeof pattern !== "string" || !pattern.startsWith("/")) return pathOf(req);
  if (!FIXED_LENGTH_PATTERN.test(pattern)) return (req.baseUrl ?? "") + pattern;
  // The router's mount point is the path without the route's own segments. req.baseUrl would be wrong here, because
  // Express has reset it by the time that a later middleware or an error handler responds.
  const segments = pathOf(req).split("/").filter(Boolean);
  const tail = pattern.split("/").filter(Boolean);
  const mount = segments.slice(0, Math.max(0, segments.length - tail.length));
  return `/${[...mount, ...tail].join("/")}`;
}

/** Returns the request's whole path. Without Express, it is cut from req.url, which can be an absolute URL. */
function pathOf(req) {
  return (req.baseUrl ?? "") + (req.path ?? req.url.split(/[?#]/)[0].replace(/^[^/]+:\/\/[^/]*/, ""));
}

module.exports = { describeRequest, lockMatcher, pathOf, routeOf };
