// Package logtail buffers a node's recent log lines in memory, and collects them from all nodes for klatch logs.
package logtail

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const (
	// maxBytes is the ring's capacity: about a thousand lines, which fit in a single RPC reply.
	maxBytes = 200 << 10
	// maxText limits a line's message and, separately, its fields, so that one line cannot evict all others.
	maxText = 4 << 10
)

// Line is a log entry.
type Line struct {
	Time    time.Time       `json:"time"`
	Node    string          `json:"node,omitempty"`
	Level   zapcore.Level   `json:"level"`
	Logger  string          `json:"logger,omitempty"` // component, such as cluster
	Message string          `json:"message"`
	Fields  json.RawMessage `json:"fields,omitempty"` // an object
}

// Ring buffers one node's recent log lines. It is safe for concurrent use.
type Ring struct {
	// start is the position before the first line. It is random, so that the ring can recognize a position from before
	// a restart.
	start int64

	mu    sync.Mutex        // guards the fields below
	lines []json.RawMessage // newest last
	bytes int               // total size of lines
	end   int64             // the position after the newest line
}

// New returns an empty ring.
func New() *Ring {
	start := 1 + rand.Int64N(1<<52) // larger integers lose precision in JavaScript
	return &Ring{start: start, end: start}
}

// Tee returns a logger that also writes to the ring, at the same levels.
func (r *Ring) Tee(logger *zap.Logger) *zap.Logger {
	fields := zapcore.NewJSONEncoder(zapcore.EncoderConfig{
		EncodeTime: zapcore.ISO8601TimeEncoder, EncodeDuration: zapcore.SecondsDurationEncoder, SkipLineEnding: true,
	})
	return logger.WithOptions(zap.WrapCore(func(log zapcore.Core) zapcore.Core {
		return zapcore.NewTee(log, core{log, fields, r})
	}))
}

func (r *Ring) add(line json.RawMessage) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines, r.bytes, r.end = append(r.lines, line), r.bytes+len(line), r.end+1
	for r.bytes > maxBytes {
		r.bytes -= len(r.lines[0])
		r.lines[0] = nil
		r.lines = r.lines[1:]
	}
}

// excerpt is the part of one node's log after a position.
type excerpt struct {
	Lines []json.RawMessage // each an encoded Line
	Lost  int64             // lines after the position that were already evicted
	End   int64
}

// after returns the lines after a position. If the position is not from this ring, it returns all lines.
func (r *Ring) after(position int64) excerpt {
	r.mu.Lock()
	defer r.mu.Unlock()
	oldest := r.end - int64(len(r.lines))
	if position < r.start || position > r.end {
		position = oldest
	}
	return excerpt{Lines: slices.Clone(r.lines[max(0, position-oldest):]), Lost: max(0, oldest-position), End: r.end}
}

// core is a zapcore.Core that writes to a Ring.
type core struct {
	zapcore.LevelEnabler
	fields zapcore.Encoder // encodes only an entry's fields
	ring   *Ring
}

// With implements zapcore.Core.
func (c core) With(fields []zapcore.Field) zapcore.Core {
	c.fields = c.fields.Clone()
	for _, field := range fields {
		field.AddTo(c.fields)
	}
	return c
}

// Check implements zapcore.Core.
func (c core) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.Enabled(entry.Level) {
		return checked.AddCore(entry, c)
	}
	return checked
}

// Write implements zapcore.Core.
func (c core) Write(entry zapcore.Entry, fields []zapcore.Field) error {
	object, err := c.fields.EncodeEntry(entry, fields)
	if err != nil {
		return err
	}
	defer object.Free()
	line := Line{
		Time: entry.Time, Level: entry.Level, Logger: entry.LoggerName,
		Message: fmt.Sprintf("%.*s", maxText, entry.Message),
	}
	if object.Len() > maxText {
		// Cannot fail for strings.
		line.Fields, _ = json.Marshal(map[string]string{"truncated": string(object.Bytes()[:maxText])})
	} else if object.Len() > len("{}") {
		line.Fields = object.Bytes()
	}
	encoded, err := json.Marshal(line)
	if err == nil {
		c.ring.add(encoded)
	}
	return err
}

// Sync implements zapcore.Core.
func (core) Sync() error { return nil }
