"use strict";

/**
 * Counts the session locks and turns that this process has got. The previous holder may have changed a cached value, so
 * a cache's check from before a grant covers no read after it. The count belongs to no Client, because the caches may
 * have other connections than the sessions.
 */
const grants = { count: 0 };

module.exports = { grants };
