"use strict";

const { hash } = require("node:crypto");
const { checkOption } = require("../client/errors.js");

const MAX_NAME_BYTES = 128;
const SCOPE_LENGTH = 22;

/**
 * Computes the scopes of one cache. A scope is a hash that stands for what an invalidation can name: the whole cache, a
 * key or a tag. Nodes see only scopes; see docs/contributing/cache-protocol.md#scopes.
 */
class Scopes {
  all;
  #prefix;

  constructor(application, cache) {
    this.#prefix = `${application}\0${cache}\0`;
    this.all = this.#hash("");
  }

  ofKey(key) {
    return this.#hash(`k${textOf("key", key)}`);
  }

  ofTag(tag) {
    return this.#hash(`t${textOf("tag", tag)}`);
  }

  /** Skips null and undefined, as the category of a product that has none. */
  ofTags(tags) {
    return tags.filter((tag) => tag !== null && tag !== undefined).map((tag) => this.ofTag(tag));
  }

  #hash(subject) {
    const text = this.#prefix + subject;
    // UTF-8 replaces each lone surrogate with the same character, so two keys would share a value. A visitor can send
    // such a key as JSON. No text in UTF-8 begins with the byte 0xff.
    const bytes = text.isWellFormed() ? text : Buffer.concat([Buffer.of(0xff), Buffer.from(text, "utf16le")]);
    return hash("sha256", bytes, "base64url").slice(0, SCOPE_LENGTH);
  }
}

/**
 * Returns the text of a key or tag. 7 and "7" are the same, since one often comes from a row and the other from a URL.
 */
function textOf(what, value) {
  if (typeof value === "string") return value;
  const isNumber = Number.isFinite(value) || typeof value === "bigint";
  checkOption(isNumber, `a ${what} must be a string or a finite number`);
  return String(value);
}

function checkName(what, name) {
  const valid =
    typeof name === "string" && /^[^\p{Cc}\p{Cs}]+$/u.test(name) && Buffer.byteLength(name) <= MAX_NAME_BYTES;
  checkOption(valid, `${what} must be a string of 1 to ${MAX_NAME_BYTES} bytes, without control characters`);
}

module.exports = { Scopes, checkName, textOf };
