"use strict";

/**
 * A failed operation on a session or a cache. It has the properties of the package http-errors: Express responds with `status` and
 * `headers`, and NestJS also requires `statusCode` and `expose`.
 */
class KlatchError extends Error {
  name = "KlatchError";
  expose = false; // the message is for operators, and can name nodes and attributes

  constructor(status, code, message, problem) {
    super(`klatch: ${message}`);
    this.status = status;
    this.statusCode = status;
    this.code = code;
    this.problem = problem; // the node's problem details, if any
    this.headers = status === 503 ? { "Retry-After": "1" } : {};
  }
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
  if (code === "session-gone" || code === "session-corrupt") {
    return new KlatchError(409, replaced ? "session-replaced" : "session-gone", detail, problem);
  }
  if (status === 409 || code === "conflict") return new KlatchError(409, code, detail, problem);
  return new KlatchError([423, 429, 503].includes(status) ? 503 : 500, code, detail, problem);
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

module.exports = { KlatchError, checkOption, errorOf, isFailure, problemOf };
