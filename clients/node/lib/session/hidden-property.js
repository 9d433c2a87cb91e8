"use strict";

/**
 * Attaches a value to objects that belong to the application, such as its requests. The property is not enumerable, so
 * it is neither printed nor copied. It takes the place of a WeakMap; see "Garbage collection" in ../index.js.
 */
class HiddenProperty {
  #key = Symbol("klatch");

  get(object) {
    return object?.[this.#key];
  }

  set(object, value) {
    Object.defineProperty(object, this.#key, { value, configurable: true });
  }
}

module.exports = { HiddenProperty };
