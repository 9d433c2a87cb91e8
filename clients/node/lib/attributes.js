"use strict";

const { isDeepStrictEqual } = require("node:util");

// Deeper attributes are replaced as a whole, because klatch limits the depth of a merge.
const MAX_DEPTH = 32;

/** Returns a session's values as JSON would restore them. Values that equal those in `known` are shared with it. */
function toAttributes(session, known) {
  const attributes = {};
  for (const name of Object.keys(session)) {
    if (name === "__proto__") continue; // express-session would not restore it
    const value = name === "cookie" ? cookieOptions(session.cookie) : session[name];
    if (Object.hasOwn(known, name) && isDeepStrictEqual(value, known[name])) {
      attributes[name] = known[name];
    } else {
      const json = JSON.stringify(value);
      if (json !== undefined) attributes[name] = JSON.parse(json);
    }
  }
  return attributes;
}

/** Returns a copy of the attributes in the form that express-session expects from a store. */
function toSession(attributes) {
  const maxAge = attributes.cookie?.originalMaxAge ?? null;
  const expires = maxAge === null ? null : new Date(Date.now() + maxAge);
  const session = clone(attributes);
  session.cookie = Object.assign({ originalMaxAge: maxAge, expires }, session.cookie);
  return session;
}

/** Leaves out what changes with time alone: the expiry date, and the milliseconds by which originalMaxAge drifts. */
function cookieOptions(cookie) {
  const { originalMaxAge } = cookie;
  const options = {};
  for (const [name, value] of Object.entries(cookie.data ?? cookie)) {
    if (value !== undefined && name !== "expires" && name !== "originalMaxAge") options[name] = value;
  }
  if (Number.isFinite(originalMaxAge)) {
    options.originalMaxAge = originalMaxAge > 0 ? Math.max(1, Math.round(originalMaxAge / 1000)) * 1000 : 0;
  }
  return options;
}

/** Returns the change that turns the attributes `before` into `after`, or null if they are equal. */
function diff(before, after) {
  const change = { delete: [], attributes: {} };
  change.merge = changedMembers(before, after, [], change.delete);
  if (change.delete.length === 0 && Object.keys(change.merge).length === 0) return null;
  for (const name of Object.keys(after)) {
    if (after[name] !== before[name] && isDeeper(after[name], MAX_DEPTH)) {
      change.delete = change.delete.filter((path) => path[0] !== name);
      change.attributes[name] = after[name];
      delete change.merge[name];
    }
  }
  // Another request may have removed an object, as in a logout. A write into it must not bring a part of it back.
  change.require = commonObjects(before, change.merge);
  return change;
}

/** Returns the nested objects that both arguments have, without their other members. */
function commonObjects(a, b) {
  const names = Object.keys(b).filter((name) => Object.hasOwn(a, name) && isObject(a[name]) && isObject(b[name]));
  return Object.fromEntries(names.map((name) => [name, commonObjects(a[name], b[name])]));
}

/** Returns the members of `after` that differ, recursively, and adds the paths of those that it lacks to `deleted`. */
function changedMembers(before, after, path, deleted) {
  const changed = Object.create(null);
  for (const name of Object.keys(before)) {
    if (!Object.hasOwn(after, name)) deleted.push([...path, name]);
  }
  for (const name of Object.keys(after)) {
    const old = Object.hasOwn(before, name) ? before[name] : undefined;
    if (old === after[name]) continue;
    if (isObject(old) && isObject(after[name])) {
      const nested = changedMembers(old, after[name], [...path, name], deleted);
      if (Object.keys(nested).length > 0) changed[name] = nested;
    } else if (!isDeepStrictEqual(old, after[name])) {
      changed[name] = after[name];
    }
  }
  return changed;
}

function isDeeper(value, depth) {
  return isObject(value) && (depth === 0 || Object.values(value).some((member) => isDeeper(member, depth - 1)));
}

/** Copies a JSON value. Unlike structuredClone, it shares the strings, which makes comparing them later free. */
function clone(value) {
  if (Array.isArray(value)) return value.map(clone);
  if (!isObject(value)) return value;
  const copy = { ...value };
  for (const name of Object.keys(copy)) copy[name] = clone(copy[name]);
  return copy;
}

function isObject(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

module.exports = { diff, toAttributes, toSession };
