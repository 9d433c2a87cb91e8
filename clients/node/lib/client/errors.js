"use strict";

/**
 * A failed operation on a session or a cache. It has the properties of the package http-errors: Express responds with
 * `status` and `headers`, and NestJS also requires `statusCode` and `expose`.
 *
 * Some versions of NestJS ignore `expose`, and send `message` to the visitor, as do many error handlers. Others send
 * the error as JSON. So neither the message nor an enumerable property may have text from a node or from the network,
 * which can name nodes, addresses, the store and attributes. Pass such text as `details`, which becomes the `cause`.
 */
class KlatchError extends Error {
  name = "KlatchError";
  expose = false;
  #problem;

  /**
   * @param {number} status
   * @param {string} code
   * @param {string} message
   * @param {{ details?: string, problem?: object }} [options] `details` describes the whole failure to an operator
   */
  constructor(status, code, message, { details, problem } = {}) {
    super(`klatch: ${message}`, details ? { cause: new Error(details) } : undefined);
    if (details) this.stack += `\nCaused by: ${details}`; // Express 4 logs only the stack
    this.status = status;
    this.statusCode = status;
    this.code = code;
    this.headers = status === 503 ? { "Retry-After": "1" } : {};
    this.#problem = problem;
  }

  /** The node's problem details, if any. */
  get problem() {
    return this.#problem;
  }
}

/**
 * Returns an error's description for the log, which must not be sent to a visitor.
 *
 * @param {Error} error
 */
function detailsOf(error) {
  const { message } = error instanceof KlatchError && error.cause instanceof Error ? error.cause : error;
  return message.replace(/^klatch: /, "");
}

/**
 * Returns the problem details (RFC 9457) of an error response. A body that is not a klatch error, such as a proxy's
 * error page, is left out, because it might echo the API token.
 */
function problemOf({ status, body }) {
  const code = typeof body?.type === "string" && /^urn:klatch:error:(.+)/.exec(body.type)?.[1];
  if (!code) return { status, code: "unexpected-response", detail: `unexpected response with status ${status}` };
  return { ...body, status, code, detail: typeof body.detail === "string" ? body.detail : code };
}

/**
 * Returns the KlatchError for a node's problem details. Its status is the one for the visitor, and not the node's. For
 * example, if the node rejects the application's token with 401, the visitor gets 500.
 */
function errorOf(problem) {
  const { status, code, detail, replaced } = problem;
  const newError = (visitorStatus, name) =>
    new KlatchError(visitorStatus, name, `the call has failed with ${name}`, { details: detail, problem });
  if (code === "session-gone" || code === "session-corrupt") {
    return newError(409, replaced ? "session-replaced" : "session-gone");
  }
  if (status === 409 || code === "conflict") return newError(409, code);
  return newError([423, 429, 503].includes(status) ? 503 : 500, code);
}

/**
 * Reports whether an error is about the cluster or the settings, and not about one session. Only such errors count as
 * `failures` in the client's health, and make it log that calls are failing.
 */
function isFailure({ code, problem }) {
  return code === "unavailable" || [401, 403, 421, 429, 503, 507].includes(problem?.status);
}

function checkOption(valid, message) {
  if (!valid) throw new TypeError(`klatch: ${message}`);
}

module.exports = { KlatchError, checkOption, detailsOf, errorOf, isFailure, problemOf };
