package traffic

import (
	"cmp"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// AccessLog logs one line per request, except for health checks and metrics scrapes.
type AccessLog struct {
	Out     io.Writer      // receives one Write per line
	JSON    bool           // if false, use the Apache/nginx combined log format
	Trusted []netip.Prefix // proxies whose X-Forwarded-For is trusted

	json *zap.Logger
}

// LogTo enables the access log. Call it before the first request.
func (m *Meter) LogTo(log AccessLog) {
	if log.JSON {
		form := zapcore.EncoderConfig{TimeKey: "time", EncodeTime: zapcore.RFC3339NanoTimeEncoder}
		log.json = zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(form), zapcore.AddSync(log.Out), zap.InfoLevel))
	}
	m.log = &log
}

func (l *AccessLog) write(a *recorder, r *http.Request, listener string) {
	client, took := l.client(r), time.Since(a.began)
	if l.json == nil {
		line := append([]byte(client), " - - ["...)
		line = a.began.AppendFormat(line, "02/Jan/2006:15:04:05 -0700")
		line = strconv.AppendQuote(append(line, "] "...), r.Method+" "+r.RequestURI+" "+r.Proto)
		line = strconv.AppendInt(append(line, ' '), int64(a.status), 10)
		line = strconv.AppendInt(append(line, ' '), a.sent, 10)
		line = strconv.AppendQuote(append(line, ' '), cmp.Or(r.Referer(), "-"))
		line = strconv.AppendQuote(append(line, ' '), cmp.Or(r.UserAgent(), "-"))
		_, _ = l.Out.Write(append(line, '\n')) // a logging failure must not fail the request
		return
	}
	fields := []zap.Field{
		zap.String("client", client), zap.String("method", r.Method),
		zap.String("host", r.Host), zap.String("uri", r.RequestURI),
		zap.Int("status", a.status), zap.Int64("bytes", a.sent), zap.Float64("seconds", took.Seconds()),
		zap.String("listener", listener), zap.String("tenant", a.tenant.Name),
		zap.String("referer", r.Referer()), zap.String("user_agent", r.UserAgent()),
		zap.String("request_id", r.Header.Get("X-Request-Id")),
	}
	if a.span != nil {
		fields = append(fields, zap.Stringer("trace_id", a.span.SpanContext().TraceID()))
	} else if id := traceOf(r); id != "" {
		fields = append(fields, zap.String("trace_id", id))
	}
	l.json.Info("", fields...)
}

// traceOf returns the trace ID from the request's W3C Trace Context, or "".
func traceOf(r *http.Request) string {
	parts := strings.Split(r.Header.Get("Traceparent"), "-")
	if len(parts) < 4 {
		return ""
	}
	if _, err := trace.TraceIDFromHex(parts[1]); err != nil {
		return ""
	}
	return parts[1]
}

// client returns the client address: the last hop that is not a trusted proxy.
func (l *AccessLog) client(r *http.Request) string {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return cmp.Or(r.RemoteAddr, "-")
	}
	client := remote.Addr().Unmap()
	passed := strings.Split(strings.Join(r.Header["X-Forwarded-For"], ","), ",")
	for _, before := range slices.Backward(passed) {
		if !slices.ContainsFunc(l.Trusted, func(n netip.Prefix) bool { return n.Contains(client) }) {
			break
		}
		address, err := netip.ParseAddr(strings.TrimSpace(before))
		if err != nil {
			break
		}
		client = address.Unmap()
	}
	return client.String()
}
