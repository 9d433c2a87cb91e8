"""The rules of "Tracing" in docs/contributing/clients.md. TestTraces in test/applications runs the real tracers."""

import asyncio
import subprocess
import sys
from unittest import mock

from opentelemetry import baggage, context, trace

from klatch.cache.application import Application
from klatch.client import tracing
from klatch.client.greenlets import run_cancelable, run_to_end

from .fake_nodes import ok
from .test_client import FakeClusterCase, unavailable

WITHOUT_OPENTELEMETRY = """
import sys, klatch.client.tracing
print(klatch.client.tracing.trace_headers(), [name for name in sys.modules if name.startswith("opentelemetry")])
"""


def in_span(number, state=()):
    identity = trace.SpanContext(number, number, False, trace.TraceFlags(1), trace.TraceState(state))
    return trace.use_span(trace.NonRecordingSpan(identity))


def traceparent(number):
    return f"00-{number:032x}-{number:016x}-01"


class TracingTests(FakeClusterCase):
    def setUp(self):
        super().setUp()
        self.a = self.node("a")
        self.connect(self.a)

    def sent(self, header):
        return [call.headers[header] for call in self.a.calls]

    def test_each_attempt_has_the_trace_context_but_no_baggage(self):
        self.a.script = [unavailable, ok]
        self.addCleanup(context.detach, context.attach(baggage.set_baggage("user", "ann")))
        with in_span(1, [("vendor", "value")]):
            self.read()
        self.read()
        self.assertEqual(self.sent("traceparent"), [traceparent(1), traceparent(1), None])
        self.assertEqual(self.sent("tracestate"), ["vendor=value", "vendor=value", None])
        self.assertEqual(self.sent("baggage"), [None, None, None])

    def test_probes_and_discovery_have_no_trace(self):
        self.a.requests.clear()
        with in_span(1):
            self.round(2)
        self.assertEqual({request.headers["traceparent"] for request in self.a.requests}, {None})

    def test_calls_on_one_event_loop_keep_their_own_traces(self):
        async def request(number):
            with in_span(number):
                await run_to_end(lambda: self.klatch.call(f"GET /{number}", "secret", {}))
                await run_cancelable(lambda: Application("shop", self.klatch).send(str(number), {}))

        async def requests():
            await asyncio.gather(*[request(number) for number in range(1, 10)])

        asyncio.run(requests())
        self.assertEqual(len(self.a.calls), 18)
        self.assertEqual(self.sent("traceparent"), [traceparent(int(call.path[-1])) for call in self.a.calls])

    def test_long_tracestate_is_left_out(self):
        with in_span(1, [(name, "x" * 250) for name in "abc"]):
            self.read()
        self.assertEqual((self.sent("traceparent"), self.sent("tracestate")), ([traceparent(1)], [None]))

    def test_failure_of_opentelemetry_fails_no_call_and_is_logged_once(self):
        tracing._warn_once.cache_clear()
        broken = mock.patch.object(trace.NonRecordingSpan, "get_span_context", side_effect=RuntimeError)
        with in_span(1), broken, self.assertLogs("klatch") as logs:
            self.read()
            self.read()
        self.assertEqual(self.sent("traceparent"), [None, None])
        self.assertEqual(len(logs.output), 1)

    def test_opentelemetry_is_not_imported_unless_the_application_has_imported_it(self):
        self.assertEqual(subprocess.check_output([sys.executable, "-c", WITHOUT_OPENTELEMETRY], text=True), "{} []\n")
