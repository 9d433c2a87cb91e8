"use strict";

const { peek, peekMember } = require("./assignments.js");

// Deeper attributes are replaced as a whole, because klatch limits the depth of a merge.
const MAX_DEPTH = 32;

const NO_PATHS = new Map();

/** Returns a session's values as JSON would restore them. Values that equal those in `known` are shared with it. */
function toAttributes(session, known = {}) {
  const attributes = {};
  for (const name of Object.keys(session)) {
    if (name === "__proto__") continue; // express-session would not restore it
    const value = name === "cookie" ? cookieOptions(session.cookie, known.cookie) : peekMember(session, name);
    if (Object.hasOwn(known, name) && equal(value, known[name])) {
      attributes[name] = known[name];
    } else {
      const json = JSON.stringify(value);
      if (json !== undefined) attributes[name] = JSON.parse(json);
    }
  }
  return attributes;
}

/**
 * Leaves out what changes with time alone, so that saves do not conflict on the cookie: an expiry date that follows
 * from originalMaxAge, and the milliseconds by which express-session lets originalMaxAge drift.
 */
function cookieOptions(cookie, known) {
  const data = cookie?.toJSON?.() ?? cookie ?? {};
  const { expires } = data;
  const options = {};
  for (const name of Object.keys(data)) {
    if (name !== "expires" && name !== "originalExpires" && data[name] !== undefined) options[name] = data[name];
  }
  if (!Number.isFinite(options.originalMaxAge)) {
    if (expires !== undefined) options.expires = expires instanceof Date ? expires.toJSON() : expires;
  } else if (Math.ceil(options.originalMaxAge / 1000) === Math.ceil(known?.originalMaxAge / 1000)) {
    options.originalMaxAge = known.originalMaxAge;
  }
  return options;
}

/** Returns the names of the attributes that differ. */
function changedNames(before, after) {
  const assigned = Object.keys(after).filter((name) => !equal(after[name], member(before, name)));
  const deleted = Object.keys(before).filter((name) => !Object.hasOwn(after, name));
  return [...assigned, ...deleted];
}

/** Reports whether any attribute but the cookie differs, which is when express-session calls a session modified. */
function isModified(before, after) {
  return changedNames(before, after).some((name) => name !== "cookie");
}

/**
 * Returns the change that turns the attributes `before` into `after`. It replaces the values at the `assigned` paths,
 * even if they are equal, and merges other objects member by member.
 */
function diff(before, after, assigned) {
  const tree = toTree(assigned);
  const deleted = deletedNames(before, after, tree).map((name) => [name]);
  const change = { delete: deleted, attributes: {}, merge: {}, require: {} };
  for (const [name, value] of Object.entries(after)) {
    const old = member(before, name);
    const paths = tree.get(name);
    if (!paths && equal(value, old)) continue;
    const base = old === undefined ? {} : old;
    if (name === "cookie" || !canMerge(base, value, paths) || isDeeper(value, MAX_DEPTH)) {
      change.attributes[name] = value;
    } else {
      const nested = diffMembers(base, value, paths, [name], change.delete);
      // Another request may have removed an object, as in a logout. A write into it must not bring a part of it back.
      if (old && !isEmpty(nested.merge)) change.require[name] = nested.require;
      if (!old || !isEmpty(nested.merge)) change.merge[name] = nested.merge;
    }
  }
  return change;
}

/** Returns the members to merge and the objects that they require, and adds the paths to delete first to `deleted`. */
function diffMembers(before, after, tree = NO_PATHS, parent, deleted) {
  const change = { merge: Object.create(null), require: Object.create(null) };
  for (const name of deletedNames(before, after, tree)) deleted.push([...parent, name]);
  for (const [name, value] of Object.entries(after)) {
    const old = member(before, name);
    const paths = tree.get(name);
    if (!paths && equal(value, old)) continue;
    if (canMerge(old, value, paths)) {
      const nested = diffMembers(old, value, paths, [...parent, name], deleted);
      if (isEmpty(nested.merge)) continue;
      change.merge[name] = nested.merge;
      change.require[name] = nested.require;
    } else {
      if (isObject(value)) deleted.push([...parent, name]);
      change.merge[name] = value;
    }
  }
  return change;
}

/** A merge cannot reorder members, so an object whose order has changed is replaced. */
function canMerge(before, after, paths) {
  if (paths?.assigned || !isObject(before) || !isObject(after)) return false;
  const merged = Object.keys({ ...before, ...after }).filter((name) => Object.hasOwn(after, name));
  return equal(merged, Object.keys(after));
}

/** Returns nested maps of the paths' names. The map at the end of a path is marked `assigned`. */
function toTree(paths) {
  const root = new Map();
  for (const path of paths) {
    let node = root;
    for (const name of path) {
      if (!node.has(name)) node.set(name, new Map());
      node = node.get(name);
    }
    node.assigned = true;
  }
  return root;
}

/** Assigning undefined counts even for a name that `before` lacks, because another request may have set it. */
function deletedNames(before, after, tree = NO_PATHS) {
  return [...new Set([...Object.keys(before), ...tree.keys()])].filter((name) => !Object.hasOwn(after, name));
}

/** Reports whether a value has the same members as a JSON value, in the same order. */
function equal(value, json) {
  if (value === json) return true;
  if (!value || !json || typeof json !== "object") return false;
  if (Object.getPrototypeOf(value) !== Object.getPrototypeOf(json)) return false;
  value = peek(value);
  if (Array.isArray(json)) return value.length === json.length && json.every((item, i) => equal(value[i], item));
  const names = Object.keys(value);
  const known = Object.keys(json);
  return names.length === known.length && known.every((name, i) => name === names[i] && equal(value[name], json[name]));
}

function member(object, name) {
  return Object.hasOwn(object, name) ? object[name] : undefined;
}

function isDeeper(value, depth) {
  return isObject(value) && (depth === 0 || Object.values(value).some((nested) => isDeeper(nested, depth - 1)));
}

function isEmpty(object) {
  return Object.keys(object).length === 0;
}

function isObject(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

module.exports = { changedNames, deletedNames, diff, equal, isEmpty, isModified, isObject, toAttributes };
