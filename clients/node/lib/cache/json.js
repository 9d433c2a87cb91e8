"use strict";

// How a value becomes text. That is JSON, as far as JSON keeps the value's contents.
//
// A value with a Map, a Set, a Buffer, a typed array, NaN or Infinity begins with EXTENDED, which is no JSON. Other
// objects and arrays end with CHECKED, because clients of 0.4.0 take those without it for misses.

const { Stream } = require("node:stream");
const { types } = require("node:util");

const EXTENDED = "!";
const CHECKED = "\n";
const TYPE = "\0type"; // the only property of an object that stands for another: { [TYPE]: ["Set", [7]] }
const MAX_PLAIN_DEPTH = 64; // a deeper value may be circular

const TYPED_ARRAYS = [
  ...[Int8Array, Uint8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array],
  ...[Float32Array, Float64Array, BigInt64Array, BigUint64Array],
];

/** @type {Record<string, (contents: any) => unknown>} */
const REVIVERS = {
  Object: (entries) => Object.fromEntries(entries),
  Number: (text) => Number(text),
  Map: (entries) => new Map(entries),
  Set: (elements) => new Set(elements),
  Buffer: (base64) => Buffer.from(base64, "base64"),
};
for (const Type of TYPED_ARRAYS) {
  REVIVERS[Type.name] = (base64) => new Type(new Uint8Array(Buffer.from(base64, "base64")).buffer);
}

/**
 * Throws a TypeError if the value would lose its contents.
 *
 * @param {unknown} value
 */
function encode(value) {
  if (typeof value === "function") throw refusal(value, "");
  let isExtended = false;
  /** @type {(this: any, name: string, converted: unknown) => unknown} */
  function replace(name, converted) {
    const standIn = standInFor(Buffer.isBuffer(this[name]) ? this[name] : converted, name); // a Buffer has toJSON
    isExtended ||= Boolean(standIn);
    return standIn ? { [TYPE]: standIn } : converted;
  }
  const text = JSON.stringify(value, isPlain(value, 0) ? undefined : replace);
  if (isExtended) return EXTENDED + text;
  return isContainer(text) ? text + CHECKED : (text ?? "undefined");
}

/** @param {string} text */
function decode(text) {
  if (text[0] === EXTENDED) return JSON.parse(text.slice(1), revive);
  return text === "undefined" ? undefined : JSON.parse(text);
}

/**
 * Reports whether a text from another process decodes.
 *
 * @param {string} text
 */
function isIntact(text) {
  try {
    decode(text);
    return true;
  } catch {
    return false;
  }
}

/** @param {string | undefined} text */
function isContainer(text) {
  return text?.[0] === "{" || text?.[0] === "[";
}

/**
 * Reports whether a value is ordinary data, which needs no stand-in. A replacer makes JSON.stringify several times
 * slower.
 *
 * @param {any} value
 * @param {number} depth
 * @returns {boolean}
 */
function isPlain(value, depth) {
  if (typeof value === "number") return Number.isFinite(value);
  if (typeof value !== "object") return typeof value !== "bigint" && typeof value !== "function";
  if (value === null || Object.getPrototypeOf(value) === Date.prototype) return true;
  if (depth === MAX_PLAIN_DEPTH || value.toJSON) return false;
  if (Array.isArray(value)) return value.every((element) => isPlain(element, depth + 1));
  if (Object.getPrototypeOf(value) !== Object.prototype) return false;
  for (const name in value) if (name === TYPE || !isPlain(value[name], depth + 1)) return false;
  return true;
}

/**
 * Returns the type and the contents of a value that JSON cannot hold, or undefined for any other.
 *
 * @param {any} value
 * @param {string} name of its property
 */
function standInFor(value, name) {
  if (typeof value === "number" && !Number.isFinite(value)) return ["Number", String(value)];
  if (typeof value === "bigint") throw refusal(value, name);
  if (typeof value !== "object" || value === null || Array.isArray(value)) return undefined;
  if (Object.hasOwn(value, TYPE)) return ["Object", Object.entries(value)]; // a visitor's JSON must stay data
  if (Object.getPrototypeOf(value) === Object.prototype) return undefined;
  if (types.isMap(value)) return ["Map", [...value]];
  if (types.isSet(value)) return ["Set", [...value]];
  if (types.isTypedArray(value)) {
    const type = Buffer.isBuffer(value) ? "Buffer" : value[Symbol.toStringTag];
    const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
    if (type in REVIVERS) return [type, bytes.toString("base64")];
  }
  if (hidesContents(value)) throw refusal(value, name);
  return undefined;
}

/**
 * Reports whether an object's contents are not in its enumerable properties, as with a RegExp, a fetch Response or a
 * class with private fields. An empty instance of a class without any methods is just empty.
 *
 * @param {object} object
 */
function hidesContents(object) {
  if (types.isNativeError(object) || ArrayBuffer.isView(object) || object instanceof Stream) return true;
  if (Object.keys(object).length > 0 || types.isBoxedPrimitive(object)) return false;
  // The last prototype is Object.prototype, perhaps that of another realm.
  for (
    let type = Object.getPrototypeOf(object);
    type && Object.getPrototypeOf(type);
    type = Object.getPrototypeOf(type)
  ) {
    if (Reflect.ownKeys(type).some((key) => key !== "constructor")) return true;
  }
  return false;
}

/**
 * @param {any} value
 * @param {string} name of its property
 */
function refusal(value, name) {
  const place = name ? `the property ${JSON.stringify(name)} of a cached value` : "a cached value";
  return new TypeError(`klatch: ${place} cannot be of type ${value.constructor?.name}; convert it to plain data`);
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
