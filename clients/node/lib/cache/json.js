"use strict";

// How a value becomes text. That is JSON, as far as JSON keeps the value's contents.
//
// A value with a Map, a Set, a Buffer or a typed array begins with EXTENDED, which is no JSON. So a client that does not
// know this format, such as 0.3.0, loads the value itself. Such a client turns a Set into {}, so the other objects and
// arrays end with CHECKED, and those without it are misses.

const { types } = require("node:util");

const EXTENDED = "!";
const CHECKED = "\n";
const TYPE = "\0type"; // the only property of an object that stands for another: { [TYPE]: ["Set", [7]] }

const TYPED_ARRAYS = [
  ...[Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array],
  ...[Float32Array, Float64Array, BigInt64Array, BigUint64Array],
];

/** @type {Record<string, (contents: any) => unknown>} */
const REVIVERS = {
  Object: (entries) => Object.fromEntries(entries),
  Map: (entries) => new Map(entries),
  Set: (elements) => new Set(elements),
  Buffer: (base64) => Buffer.from(base64, "base64"),
};
for (const Type of TYPED_ARRAYS) {
  REVIVERS[Type.name] = (base64) => new Type(new Uint8Array(Buffer.from(base64, "base64")).buffer);
}

// JSON would turn these into {}, or nearly so.
const REFUSED = [
  ...[types.isRegExp, types.isNativeError, types.isPromise, types.isAnyArrayBuffer, ArrayBuffer.isView],
  ...[types.isWeakMap, types.isWeakSet, types.isMapIterator, types.isSetIterator, types.isGeneratorObject],
];

/**
 * Throws a TypeError if the value would lose its contents.
 *
 * @param {unknown} value
 */
function encode(value) {
  let isExtended = false;
  const text = JSON.stringify(value, function (name, converted) {
    if (typeof converted !== "object" || converted === null) return converted;
    const standIn = standInFor(Buffer.isBuffer(this[name]) ? this[name] : converted, name); // a Buffer has toJSON
    isExtended ||= Boolean(standIn);
    return standIn ? { [TYPE]: standIn } : converted;
  });
  if (isExtended) return EXTENDED + text;
  return isContainer(text) ? text + CHECKED : (text ?? "undefined");
}

/** @param {string} text */
function decode(text) {
  if (text[0] === EXTENDED) return JSON.parse(text.slice(1), revive);
  return text === "undefined" ? undefined : JSON.parse(text);
}

/**
 * Reports whether a text from another process decodes to the value that was cached.
 *
 * @param {string} text
 */
function isIntact(text) {
  try {
    decode(text);
    return !isContainer(text) || text.endsWith(CHECKED);
  } catch {
    return false;
  }
}

/** @param {string | undefined} text */
function isContainer(text) {
  return text?.[0] === "{" || text?.[0] === "[";
}

/**
 * Returns the type and the contents of an object that JSON cannot hold, or undefined for any other.
 *
 * @param {object} object
 * @param {string} name of its property
 */
function standInFor(object, name) {
  if (Array.isArray(object)) return undefined;
  if (Object.hasOwn(object, TYPE)) return ["Object", Object.entries(object)]; // a visitor's JSON must stay data
  if (Object.getPrototypeOf(object) === Object.prototype) return undefined;
  if (types.isMap(object)) return ["Map", [...object]];
  if (types.isSet(object)) return ["Set", [...object]];
  if (types.isTypedArray(object)) {
    const type = Buffer.isBuffer(object) ? "Buffer" : object[Symbol.toStringTag];
    const bytes = Buffer.from(object.buffer, object.byteOffset, object.byteLength);
    if (type in REVIVERS) return [type, bytes.toString("base64")];
  }
  if (!REFUSED.some((isRefused) => isRefused(object))) return undefined;
  const place = name ? `the property ${JSON.stringify(name)} of a cached value` : "a cached value";
  throw new TypeError(`klatch: ${place} cannot be of type ${object.constructor?.name}; convert it to plain data`);
}

/**
 * @param {string} name
 * @param {any} value
 */
function revive(name, value) {
  const standIn = value?.[TYPE];
  return standIn ? REVIVERS[standIn[0]](standIn[1]) : value;
}

module.exports = { decode, encode, isIntact };
