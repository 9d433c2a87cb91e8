"use strict";

// How the text of a value travels to and from the key's owner.

const { isIntact } = require("./json.js");

const MAX_KEYS = 500; // in a get, a fill or a put
const MAX_VALUE_BYTES = (8 << 20) + 1024; // 8 MiB, and room for its JSON
const MAX_SOCKET_BYTES = 901 << 10; // a larger value does not travel on the WebSocket
const MAX_TAGS = 256;

/** @typedef {{ key: string, value?: string, integer?: number, tags?: string[], ttlMs?: number, missed?: number }} Item */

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
  return { key, value: text, tags, ttlMs };
}

/**
 * Returns the text of an owner's hit, or undefined if it does not decode.
 *
 * @param {{ value?: string, integer?: number }} hit
 */
function textOfHit({ value = "", integer }) {
  if (Number.isSafeInteger(integer)) return String(integer);
  return isIntact(value) ? value : undefined;
}

/**
 * Returns the approximate size of an item in a call, in bytes.
 *
 * @param {Item} item
 */
function sizeOfItem({ value = "", tags = [] }) {
  return 150 + Buffer.byteLength(value) + 25 * tags.length;
}

/**
 * Reports whether a fill or a put is too large for the WebSocket. Such a value has a call of its own.
 *
 * @param {Item[]} items
 */
function isLarge(items) {
  return items.length === 1 && sizeOfItem(items[0]) > MAX_SOCKET_BYTES;
}

module.exports = { MAX_KEYS, MAX_SOCKET_BYTES, isLarge, sizeOfItem, textOfHit, toItem };
