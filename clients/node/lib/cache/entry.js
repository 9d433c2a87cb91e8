"use strict";

const { decode } = require("./json.js");

const ENTRY_BYTES = 300; // the approximate memory of an entry, without its key, value and scopes
const SCOPE_BYTES = 50;

/**
 * A value, as text. It was valid at `epoch`, which only `purges` can judge; see purges.js. A private entry has no
 * `purges`, so it is never valid, and never kept.
 */
class Entry {
  /**
   * @param {string} text
   * @param {string[]} scopes
   * @param {object | undefined} purges
   * @param {number} epoch
   * @param {number} ttlMs
   */
  constructor(text, scopes, purges, epoch, ttlMs) {
    this.text = text;
    this.scopes = scopes;
    this.purges = purges;
    this.epoch = epoch;
    this.expires = performance.now() + ttlMs;
  }
}

/**
 * Returns a copy of an entry's value for a request.
 *
 * @param {Entry} entry
 * @param {{ addRead(scopes: string[]): void }} request
 */
function open(entry, request) {
  request.addRead(entry.scopes);
  return decode(entry.text);
}

/**
 * @param {Entry} entry
 * @param {string} id
 */
function sizeOf({ text, scopes }, id) {
  return ENTRY_BYTES + bytesOf(id) + bytesOf(text) + SCOPE_BYTES * scopes.length;
}

/**
 * Returns the memory of a string. V8 uses two bytes for each character, unless all of them fit into one.
 *
 * @param {string} text
 */
function bytesOf(text) {
  return /[^\0-\xff]/.test(text) ? 2 * text.length : text.length;
}

module.exports = { Entry, open, sizeOf };
