"use strict";

// Bodies whose values follow their JSON; see docs/contributing/cache-protocol.md#values.

const VALUES_TYPE = "application/vnd.klatch.values";
const NEWLINE = 0x0a;

/**
 * Returns the body for `fields`, each of whose items may have a text as its `value`.
 *
 * @param {{ items: { value?: string }[] }} fields
 */
function packValues(fields) {
  let values = "";
  const items = fields.items.map(({ value, ...item }) => {
    if (value === undefined) return item;
    values += value;
    return { ...item, length: Buffer.byteLength(value) };
  });
  return `${JSON.stringify({ ...fields, items })}\n${values}`;
}

/**
 * Reverses `packValues`, and also accepts plain JSON on one line. It returns undefined for a malformed body.
 *
 * @param {Buffer} body
 * @returns {{ items?: { value?: string }[] } | undefined}
 */
function unpackValues(body) {
  let start = body.indexOf(NEWLINE) + 1 || body.length;
  try {
    const fields = JSON.parse(body.toString("utf8", 0, start));
    for (const item of fields.items ?? []) {
      if (!(item.length > 0)) continue;
      item.value = body.toString("utf8", start, start + item.length);
      start += item.length;
    }
    return start === body.length ? fields : undefined;
  } catch {
    return undefined; // for example a load balancer's page; the caller reports the failure
  }
}

module.exports = { VALUES_TYPE, packValues, unpackValues };
