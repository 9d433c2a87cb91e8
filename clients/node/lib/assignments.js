"use strict";

// Comparing values cannot tell `org = { id: 3, role: "viewer" }` from `org.id = 3`. The first must replace the role that
// a concurrent request has saved, and the second must not. So the properties of a session are accessors that record
// assignments. A Proxy could do that too, but structuredClone would reject the session's values.

const { inspect } = require("node:util");

const STATE = Symbol("state"); // of a property, kept on its getter
const prototypes = new WeakMap(); // for each framework's class of sessions, a prototype that sees new properties
const savedNames = new WeakMap(); // for each session, its properties when it was last read or saved

// Like an inherited method, it gives way to a member of the same name.
const TO_JSON = {
  configurable: true,
  get: () => withoutAccessors,
  set(value) {
    delete this.toJSON;
    defineValue(this, "toJSON", value);
  },
};

/**
 * Returns a watched copy of a JSON object or array. Its members are copied when they are first read, because accessors
 * are slow to define, and most requests read little. Objects that the application adds are compared as JSON instead.
 */
function watchedCopy(json) {
  const copy = Array.isArray(json) ? [] : {};
  for (const name of Object.keys(json)) watchUnread(copy, name, json[name]);
  return makeWatchable(copy);
}

/** Returns the members of a watched value without copying the unread ones, so they must not be modified. */
function peek(value) {
  if (!isWatchable(value)) return value;
  const member = (name) => peekMember(value, name);
  if (Array.isArray(value)) return Array.from(value.keys(), member);
  return Object.fromEntries(Object.keys(value).map((name) => [name, member(name)]));
}

/** Returns one member like `peek`. */
function peekMember(object, name) {
  return stateOf(object, name)?.value ?? object[name];
}

/** Starts to record the assignments in a session that already has its values. */
function watch(session) {
  watchAdditions(session);
  takeAssignments(session);
}

/** Gives an empty session watched copies of the attributes. As in express-session, none hides a member such as `id`. */
function watchLoaded(session, attributes) {
  const names = Object.keys(attributes).filter((name) => !(name in session));
  watchAdditions(session);
  for (const name of names) watchUnread(session, name, attributes[name]);
  savedNames.set(session, names);
}

function watchAdditions(session) {
  const prototype = Object.getPrototypeOf(session);
  if (prototype !== Object.prototype) {
    if (!prototypes.has(prototype))
      prototypes.set(prototype, new Proxy(Object.create(prototype), { set: addProperty }));
    Object.setPrototypeOf(session, prototypes.get(prototype));
  }
  makeWatchable(session);
}

/** Returns the paths that were assigned since the last call. Assigning the object that is there does not count. */
function takeAssignments(object, parent = [], paths = []) {
  if (parent.length === 0) savedNames.set(object, Object.keys(object));
  for (const name of Object.keys(object)) {
    if (name === "cookie" && parent.length === 0) continue;
    let state = stateOf(object, name);
    if (state?.unread) continue;
    const value = object[name];
    state ??= Object.assign(watchProperty(object, name, value), { assigned: true });
    const json = isReference(value) && !isWatchable(value) ? JSON.stringify(value) : undefined;
    if (state.assigned || json !== state.json) paths.push([...parent, name]);
    state.assigned = false;
    state.json = json;
    if (isWatchable(value)) takeAssignments(value, [...parent, name], paths);
  }
  return paths;
}

function watchUnread(object, name, json) {
  watchProperty(object, name, json).unread = isReference(json);
}

function watchProperty(object, name, value) {
  const state = { value, unread: false, assigned: false, json: undefined };
  function get() {
    if (state.unread) state.value = withToJSON(watchedCopy(state.value));
    state.unread = false;
    return state.value;
  }
  function set(next) {
    if (this !== object) {
      // A copy that has inherited or cloned this accessor gets its own value.
      defineValue(this, name, next);
      return;
    }
    state.assigned ||= next !== state.value || !isReference(next);
    state.value = next;
    state.unread = false;
  }
  get[STATE] = state;
  Reflect.defineProperty(object, name, { get, set, enumerable: true, configurable: true });
  return state;
}

function defineValue(object, name, value) {
  Object.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });
}

function stateOf(object, name) {
  return Object.getOwnPropertyDescriptor(object, name)?.get?.[STATE];
}

/** Lets JSON.stringify pass over the unread members of a large value without making watched copies of them. */
function withToJSON(object) {
  if (Object.hasOwn(object, "toJSON")) return object;
  return Object.defineProperty(object, "toJSON", TO_JSON);
}

/** `cart ??= {}` only makes room for members, so it is not recorded, and concurrent requests can each add their own. */
function addProperty(target, name, value, session) {
  const added = Reflect.set(target, name, value, session);
  const wasDeleted = savedNames.get(session)?.includes(name);
  if (added && !wasDeleted && isEmptyObject(value)) watchProperty(session, name, makeWatchable(value));
  return added;
}

/** Marks an object as watched, and lets console.log print its values. */
function makeWatchable(object) {
  Reflect.defineProperty(object, inspect.custom, { value: withoutAccessors });
  return object;
}

function isWatchable(value) {
  return isReference(value) && value[inspect.custom] === withoutAccessors;
}

function withoutAccessors() {
  return peek(this);
}

function isEmptyObject(value) {
  return isReference(value) && Object.getPrototypeOf(value) === Object.prototype && Reflect.ownKeys(value).length === 0;
}

function isReference(value) {
  return typeof value === "object" && value !== null;
}

module.exports = { peek, peekMember, takeAssignments, watch, watchLoaded, watchedCopy };
