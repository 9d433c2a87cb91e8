"use strict";

// What the sessions' calls tell the caches; see docs/contributing/cache-protocol.md#carried-checks.

/**
 * A Carrier lets a call carry the caches' check. `carry` returns undefined if there is none to send. `receive` gets the
 * response's header, and returns the check, or undefined. No method throws.
 *
 * @typedef {{ carry(): { header: string } | undefined, receive(sent: any, header: unknown): any, noteGrant(): void }} Carrier
 */

/**
 * Counts the session locks and turns that this process has got. The previous holder may have changed a cached value, so
 * a cache's check from before a grant covers no read after it. The count belongs to no Client, because the caches may
 * have other connections than the sessions.
 */
const grants = { count: 0 };

/** @param {{ carrier?: Carrier } | undefined} response has a `carrier` if it has brought a check */
function noteGrant(response) {
  grants.count++;
  response?.carrier?.noteGrant();
}

module.exports = { grants, noteGrant };
