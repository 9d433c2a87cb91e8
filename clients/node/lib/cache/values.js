"use strict";

// How a value becomes text, and how that text travels to and from the key's owner.

const { checkOption } = require("../client/errors.js");

const MAX_VALUE_BYTES = 900 << 10;
const MAX_TAGS = 256;

/** @typedef {{ key: string, value?: string, integer?: number, tags?: string[], ttlMs?: number }} Item */

/**
 * @param {unknown} value
 * @returns {string}
 */
function encode(value) {
  const isLost = value instanceof Map || value instanceof Set || ArrayBuffer.isView(value);
  checkOption(!isLost, "a value is cached as JSON, so convert a Map, Set or Buffer to an object, array or string");
  return JSON.stringify(value) ?? "undefined";
}

/** @param {string} text */
function decode(text) {
  return text === "undefined" ? undefined : JSON.parse(text);
}

/**
 * Returns the item of a fill or a put, or undefined if an owner cannot hold the value.
 *
 * @param {{ key: string, text: string, tags: string[], ttlMs: number }} entry
 * @returns {Item | undefined}
 */
function toItem({ key, text, tags, ttlMs }) {
  if (tags.length > MAX_TAGS || Buffer.byteLength(text) > MAX_VALUE_BYTES) return undefined;
  const integer = Number(text);
  if (Number.isSafeInteger(integer)) return { key, integer, tags, ttlMs };
  return { key, value: Buffer.from(text).toString("base64"), tags, ttlMs };
}

/**
 * Returns the text of an owner's hit, or undefined if it does not decode.
 *
 * @param {{ value?: string, integer?: number }} hit
 */
function textOfHit({ value = "", integer }) {
  if (Number.isSafeInteger(integer)) return String(integer);
  try {
    const text = Buffer.from(value, "base64").toString();
    decode(text);
    return text;
  } catch {
    return undefined;
  }
}

/**
 * Returns the approximate size of an item as JSON.
 *
 * @param {Item} item
 */
function sizeOfItem({ value = "", tags = [] }) {
  return 150 + value.length + 25 * tags.length;
}

module.exports = { decode, encode, sizeOfItem, textOfHit, toItem };
