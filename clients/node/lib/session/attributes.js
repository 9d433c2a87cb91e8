"use strict";

const { unobserved } = require("./observer.js");

/**
 * Returns a copy of a session's values, as they would be after JSON.stringify and JSON.parse. `known` is usually the
 * snapshot's attributes. If a value equals the one in `known`, the result uses that object, which saves a copy.
 */
function toAttributes(session, known = {}) {
  session = unobserved(session);
  const attributes = {};
  for (const name of Object.keys(session)) {
    if (name === "__proto__") continue; // express-session would not restore it
    const value = name === "cookie" ? cookieOptions(session.cookie, known.cookie) : session[name];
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
 * Returns the cookie's options as they are stored in the session. Two of them change with time alone, and would make
 * every request seem to change the cookie.
 *
 * The first is `expires`, which is left out if it can be computed from originalMaxAge. The second is originalMaxAge,
 * which express-session lets drift by a few milliseconds. If it rounds up to the same second as in `known`, the stored
 * cookie, the stored value is kept.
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

/** Reports whether any attribute but `cookie` differs. That is express-session's definition of a modified session. */
function isModified(before, after) {
  return changedNames(before, after).some((name) => name !== "cookie");
}

/** Returns the fields of a save that sets each of `names` as in `attributes`, or deletes it if it is absent there. */
function toWrites(names, attributes) {
  const writes = { attributes: {}, delete: [] };
  for (const name of names) {
    if (Object.hasOwn(attributes, name)) writes.attributes[name] = attributes[name];
    else writes.delete.push(name);
  }
  return writes;
}

/** Reports whether a value has the same members as a JSON value, in the same order. */
function equal(value, json) {
  if (value === json) return true;
  if (!value || !json || typeof json !== "object") return false;
  if (Object.getPrototypeOf(value) !== Object.getPrototypeOf(json)) return false;
  if (Array.isArray(json)) return value.length === json.length && json.every((item, i) => equal(value[i], item));
  const names = Object.keys(value);
  const known = Object.keys(json);
  return names.length === known.length && known.every((name, i) => name === names[i] && equal(value[name], json[name]));
}

function member(object, name) {
  return Object.hasOwn(object, name) ? object[name] : undefined;
}

function isEmpty(object) {
  return Object.keys(object).length === 0;
}

module.exports = { changedNames, equal, isEmpty, isModified, toAttributes, toWrites };
