// Package logtail keeps the last lines of a node's log in memory, and reads them from all nodes for klatch logs.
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
	// maxBytes is the size of a ring: about a thousand lines. All of them fit into one answer to another node.
	maxBytes = 200 << 10
	// maxText limits the message of a line, and also its fields, so that one line cannot push out all others.
	maxText = 4 << 10
)

// Line is a line of a log.
type Line struct {
	Time    time.Time       `json:"time"`
	Node    string          `json:"node,omitempty"`
	Level   zapcore.Level   `json:"level"`
	Logger  string          `json:"logger,omitempty"` // the part of the node, such as cluster
	Message string          `json:"message"`
	Fields  json.RawMessage `json:"fields,omitempty"` // an object
}

// Ring has the last lines of one node. It is safe for concurrent use.
type Ring struct {
	// start is the position before the first line. It is random, so the ring recognizes a position from before a restart of the node.
	start int64

	mu    sync.Mutex        // guards the fields below
	lines []json.RawMessage // the newest is last
	bytes int               // the size of lines
	end   int64             // the position after the newest line
}

// New returns an empty ring.
func New() *Ring {
	start := 1 + rand.Int64N(1<<52) // JavaScript reads larger numbers wrongly
	return &Ring{start: start, end: start}
}

// Tee returns a logger that also writes to the ring. The ring gets the same levels as the logger.
func (r *Ring) Tee(logger *zap.Logger) *zap.Logger {
	fields := zapcore.NewJSONEncoder(zapcore.EncoderConfig{
		EncodeTime: zapcore.ISO8601TimeEncoder, EncodeDuration: zapcore.SecondsDurationEncoder, SkipLineEnding: true,
	})
	return logger.WithOptions(zap.WrapCore(func(log zapcore.Core) zapcore.Core { return zapcore.NewTee(log, core{log, fields, r}) }))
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

// excerpt is the part of one node's log after a position. L is a Line, or its JSON.
type excerpt struct {
	Lines []json.RawMessage // each an encoded Line
	Lost  int64             // how many lines after the position the ring no longer has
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

// core writes the entries of a logger to a ring.
type core struct {
	zapcore.LevelEnabler
	fields zapcore.Encoder // writes only the fields of an entry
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
	line := Line{Time: entry.Time, Level: entry.Level, Logger: entry.LoggerName, Message: fmt.Sprintf("%.*s", maxText, entry.Message)}
	if object.Len() > maxText {
		line.Fields, _ = json.Marshal(map[string]string{"truncated": string(object.Bytes()[:maxText])}) // strings cannot fail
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
