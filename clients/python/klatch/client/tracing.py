"""Passes the caller's trace on to the nodes, as in "Tracing" of docs/contributing/clients.md."""

import functools
import sys
from collections.abc import Callable

from .cluster import logger
from .connection import is_printable_ascii

# The length that all systems should pass on: https://www.w3.org/TR/trace-context/#tracestate-limits. A visitor can send
# a longer tracestate, for which a load balancer might refuse a call that other requests are waiting for.
MAX_HEADER_LENGTH = 512


def trace_headers() -> dict[str, str]:
    """Return the W3C Trace Context of the current OpenTelemetry span, or no headers if there is none."""
    # An application that has not imported the API has no spans, and should not pay for the import.
    if "opentelemetry.trace" not in sys.modules:
        return {}
    headers: dict[str, str] = {}
    try:
        _injector()(headers)
        return {
            name: value
            for name, value in headers.items()
            if len(value) <= MAX_HEADER_LENGTH and is_printable_ascii(value)
        }
    except Exception as error:
        _warn_once(type(error))
        return {}


@functools.cache
def _injector() -> Callable[[dict[str, str]], None]:
    """Avoid the application's global propagator, which may add baggage, or use a format that the nodes do not read."""
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

    return TraceContextTextMapPropagator().inject


@functools.cache
def _warn_once(kind: type[Exception]) -> None:
    logger.warning("klatch: OpenTelemetry has raised %s, so calls are not traced", kind.__name__, exc_info=True)
