package cluster

import (
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const (
	// repeatAfter rate-limits memberlist's warnings: repeats within this window are demoted to debug level.
	repeatAfter = time.Minute
	// rejectLogInterval is how long further rejections from a host are counted but not logged. Otherwise a node with
	// the wrong label or key would produce a log line per packet.
	rejectLogInterval = 6 * time.Hour
	// maxLines caps the lines remembered for deduplication.
	maxLines = 256
)

// logWriter adapts memberlist's log to zap, taking the level from each line's prefix, such as [WARN].
type logWriter struct {
	log    *zap.Logger
	now    func() time.Time
	closed atomic.Bool // set on shutdown, to drop late lines from memberlist's timers

	stats *counters

	mu      sync.Mutex // guards written
	written map[string]time.Time
}

func newLogWriter(logger *zap.Logger, now func() time.Time, stats *counters) *logWriter {
	return &logWriter{log: logger.Named("memberlist"), now: now, stats: stats, written: map[string]time.Time{}}
}

func (w *logWriter) Write(p []byte) (int, error) {
	if w.closed.Load() {
		return len(p), nil
	}
	level, text := parseLine(strings.TrimSpace(string(p)))
	for _, r := range rejections {
		if containsAny(text, r.fragments...) {
			w.reject(r, text)
			return len(p), nil
		}
	}
	if slices.ContainsFunc(deadPeerLines, func(known string) bool { return strings.HasPrefix(text, known) }) {
		level = zapcore.DebugLevel
	}
	if what, _, _ := strings.Cut(text, " from="); level >= zapcore.WarnLevel && w.repeated(what, repeatAfter) {
		level = zapcore.DebugLevel
	}
	w.log.Log(level, text)
	return len(p), nil
}

// deadPeerLines are memberlist log prefixes that only indicate an unresponsive member, or a restart that others have
// yet to learn of. A member failure is already logged once, so these are demoted to debug level.
var deadPeerLines = []string{
	"Failed fallback TCP ping", "Got ping for unexpected node", "Push/Pull with", "Failed to send ",
}

var lineLevels = map[string]zapcore.Level{
	"[DEBUG]": zapcore.DebugLevel,
	"[INFO]":  zapcore.InfoLevel,
	"[WARN]":  zapcore.WarnLevel,
	"[ERR]":   zapcore.ErrorLevel,
	"[ERROR]": zapcore.ErrorLevel,
}

func parseLine(line string) (zapcore.Level, string) {
	prefix, text, _ := strings.Cut(line, " ")
	if level, ok := lineLevels[prefix]; ok {
		return level, strings.TrimPrefix(text, "memberlist: ")
	}
	return zapcore.WarnLevel, line
}

// reject counts a rejected message, and logs only the first from each host.
func (w *logWriter) reject(r rejection, text string) {
	_, from, _ := strings.Cut(text, "from=")
	if host, _, err := net.SplitHostPort(from); err == nil {
		from = host // drop the port, which varies between connections
	}
	w.stats.addReason(w.stats.Rejected, r.reason)
	if r.reason == rejectKey {
		w.stats.otherKey.Store(new(w.now()))
	}
	if w.repeated(r.reason+" "+from, rejectLogInterval) {
		return
	}
	w.log.Warn("refused a message from a node that is not a member; "+
		"for six hours, further messages from this host are only counted",
		zap.String("reason", r.reason), zap.String("from", from), zap.String("refusal", text),
		zap.String("advice", r.advice))
}

// repeated reports whether the same text was logged within the given window. If not, it records the text.
func (w *logWriter) repeated(what string, window time.Duration) bool {
	now := w.now()
	w.mu.Lock()
	defer w.mu.Unlock()
	if at, ok := w.written[what]; ok && now.Sub(at) < window {
		return true
	}
	if len(w.written) >= maxLines {
		clear(w.written)
	}
	w.written[what] = now
	return false
}
