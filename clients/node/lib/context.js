"use strict";

const { AsyncLocalStorage } = require("node:async_hooks");

const outsideRequests = AsyncLocalStorage.snapshot();

// An application that uses OpenTelemetry has both packages, because its SDK depends on them.
let api, core;
try {
  api = require("@opentelemetry/api");
  core = require("@opentelemetry/core");
} catch (error) {
  if (error.code !== "MODULE_NOT_FOUND") throw error;
}

/**
 * Starts work that belongs to no web request. A socket or timer would otherwise keep the AsyncLocalStorage of the
 * request that happened to create it, and OpenTelemetry would make a span for each lookup and probe.
 */
function inBackground(work) {
  return outsideRequests(() => (core ? api.context.with(core.suppressTracing(api.ROOT_CONTEXT), work) : work()));
}

/** Adds the caller's W3C Trace Context to the headers of a message, which no instrumentation of HTTP sees. */
function withTraceContext(headers) {
  if (!api?.trace.getSpan(api.context.active())) return headers;
  const carrier = {};
  api.propagation.inject(api.context.active(), carrier);
  const { traceparent, tracestate } = carrier; // a node refuses other headers, such as baggage
  return { ...headers, traceparent, tracestate };
}

module.exports = { inBackground, withTraceContext };
