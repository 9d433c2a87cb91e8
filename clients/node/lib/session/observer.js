"use strict";

const { Session } = require("express-session");

const OBSERVER = Symbol("observer");

/** Which attributes a request has read. After a `regenerate`, the old and the new `req.session` use the same Reads. */
class Reads {
  names = new Set();
  listed = false; // the application has listed the names, as Object.keys and JSON.stringify do
}

/**
 * The handler of the Proxy that is `req.session`. It records which top-level attributes the application reads and
 * writes. Getters and setters could not do that for an absent attribute, as in `delete session.verified`. Changes
 * inside a value, as in `session.cart.tea = 1`, are found later, by comparing the value with the snapshot.
 */
class Observer {
  session; // the session without its Proxy; the store uses it so that its own reads do not count
  reads;
  written = new Set();
  #recent = new Set(); // the names that were assigned or deleted since the last call of takeWrites
  #shared;

  constructor(session, reads, shared) {
    this.session = session;
    this.reads = reads;
    this.#shared = shared;
  }

  /** Returns the names that were assigned or deleted since the last call. */
  takeWrites() {
    const names = [...this.#recent];
    this.#recent.clear();
    return names;
  }

  /**
   * Gives the session the values of a new snapshot, at the start of a locked block. It returns a new Reads, so that
   * reads from before the block no longer count.
   *
   * There is one exception. A route may take `const { cart } = req.session` before the block, and add to that cart
   * inside it. So if no other request has changed the cart, the same object stays in the session, and still counts as
   * read.
   */
  reset(attributes) {
    const { session } = this;
    const reads = new Reads();
    for (const name of Object.keys({ ...session, ...attributes }).filter(isAttribute)) {
      const used = this.reads.names.has(name) || this.written.has(name);
      const mayBeHeld = used && typeof session[name] === "object";
      if (!Object.hasOwn(attributes, name)) delete session[name];
      else if (mayBeHeld && JSON.stringify(session[name]) === JSON.stringify(attributes[name])) reads.names.add(name);
      else session[name] = attributes[name];
    }
    this.reads = reads;
    this.written.clear();
    this.#recent.clear();
    this.#shared = attributes;
    return reads;
  }

  get(session, name, receiver) {
    if (name === OBSERVER) return this;
    if (isAttribute(name)) {
      this.#recordRead(name);
      this.#unshare(name);
    }
    return Reflect.get(session, name, receiver);
  }

  has(session, name) {
    if (isAttribute(name)) this.#recordRead(name);
    return name in session;
  }

  ownKeys(session) {
    this.reads.listed = true;
    return Reflect.ownKeys(session);
  }

  /**
   * Object.keys asks for each property's descriptor, but must not count as reading the values. So the descriptor has a
   * getter in place of the value, and the read is recorded only if that is called.
   */
  getOwnPropertyDescriptor(session, name) {
    const descriptor = Reflect.getOwnPropertyDescriptor(session, name);
    if (!isAttribute(name)) return descriptor;
    if (!this.reads.listed) this.#recordRead(name);
    if (!descriptor?.configurable) return descriptor;
    return {
      configurable: true,
      enumerable: descriptor.enumerable,
      get: () => this.get(session, name, session),
      set(value) {
        // `this` is a copy of the session, made from its descriptors. The assignment changes only that copy.
        Object.defineProperty(this, name, { value, writable: true });
      },
    };
  }

  set(session, name, value, receiver) {
    // An assignment to `Object.create(req.session)` reaches this trap too, but does not change the session.
    const inherits = Object.getPrototypeOf(receiver) !== Object.getPrototypeOf(session);
    if (inherits || !isAttribute(name)) return Reflect.set(session, name, value, receiver);
    this.#recordWrite(name);
    return Reflect.set(session, name, value);
  }

  defineProperty(session, name, descriptor) {
    if (isAttribute(name)) {
      if ("value" in descriptor) this.#recordWrite(name);
      // Object.freeze gets here. Copy the snapshot's object now, because a frozen property cannot be replaced later.
      else this.#unshare(name);
    }
    return Reflect.defineProperty(session, name, descriptor);
  }

  deleteProperty(session, name) {
    if (isAttribute(name)) this.#recordWrite(name);
    return Reflect.deleteProperty(session, name);
  }

  #recordRead(name) {
    if (!this.written.has(name)) this.reads.names.add(name);
  }

  #recordWrite(name) {
    this.written.add(name);
    this.#recent.add(name);
  }

  /**
   * If the session's value for `name` is the very object that the snapshot has, replaces it with a copy. The
   * application may change the value in place, and that must not change the snapshot.
   */
  #unshare(name) {
    const value = this.#shared[name];
    if (typeof value === "object" && value === this.session[name]) this.session[name] = copyJson(value);
  }
}

/**
 * Returns a Proxy that records the accesses to a session. `shared` is the snapshot's attributes. The session may
 * contain the same objects as the snapshot, and the application must not change the snapshot. So each object is copied,
 * but only when the application first reads it, because most requests read few attributes.
 */
function observe(session, reads, shared = {}) {
  return new Proxy(session, new Observer(session, reads, shared));
}

/** Returns a session's Observer, if it has one. */
function observerOf(session) {
  return session?.[OBSERVER];
}

/** Returns a session without its Proxy. Its values may belong to the snapshot, so they must not be modified. */
function unobserved(session) {
  return observerOf(session)?.session ?? session;
}

function isAttribute(name) {
  return (
    typeof name === "string" && name !== "cookie" && name !== "id" && name !== "req" && !(name in Session.prototype)
  );
}

/** Returns a deep copy of a value that JSON.parse has returned. */
function copyJson(value) {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map(copyJson);
  const copy = { ...value };
  for (const name of Object.keys(copy)) copy[name] = copyJson(copy[name]);
  return copy;
}

module.exports = { Reads, copyJson, observe, observerOf, unobserved };
