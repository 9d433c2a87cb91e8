// Package output provides a non-blocking log writer.
//
// A write to a full pipe blocks until the reader catches up, which would stall the node.
package output

import (
	"bytes"
	"io"
	"sync"
	"time"
)

// maxWaiting limits the bytes buffered for a slow reader. Further lines are dropped.
const maxWaiting = 1 << 20

// Writer forwards lines to another writer asynchronously and in order. It is safe for concurrent use.
type Writer struct {
	out io.Writer
	// onResume is called on the first successful write after lines were dropped.
	onResume func(lost int)

	mu      sync.Mutex // guards the fields below
	waiting []byte
	lost    int
	idle    chan struct{} // closed when the buffer drains; nil while idle
}

// New returns a Writer that forwards to out. onResume, if not nil, is called when out accepts lines again after some
// were dropped. It may write to the Writer.
func New(out io.Writer, onResume func(lost int)) *Writer {
	return &Writer{out: out, onResume: onResume}
}

// Write buffers one or more complete lines, or drops them if the buffer is full. It never blocks or fails.
func (w *Writer) Write(lines []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.waiting)+len(lines) > maxWaiting {
		w.lost += bytes.Count(lines, newline)
		return len(lines), nil
	}
	w.waiting = append(w.waiting, lines...)
	if w.idle == nil {
		w.idle = make(chan struct{})
		go w.drain() // exits when the buffer drains; Flush waits for it
	}
	return len(lines), nil
}

var newline = []byte("\n")

// drain writes out the buffer.
func (w *Writer) drain() {
	for lines := w.next(); lines != nil; lines = w.next() {
		_, err := w.out.Write(lines)
		w.mu.Lock()
		lost := 0
		if err != nil {
			w.lost += bytes.Count(lines, newline)
		} else {
			lost, w.lost = w.lost, 0
		}
		w.mu.Unlock()
		if lost > 0 && w.onResume != nil {
			w.onResume(lost)
		}
	}
}

// next takes the buffered lines, or returns nil if there are none.
func (w *Writer) next() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.waiting
	w.waiting = nil
	if lines == nil {
		close(w.idle)
		w.idle = nil
	}
	return lines
}

// Flush waits up to maxWait for the buffer to drain.
func (w *Writer) Flush(maxWait time.Duration) {
	w.mu.Lock()
	idle := w.idle
	w.mu.Unlock()
	if idle == nil {
		return
	}
	select {
	case <-idle:
	case <-time.After(maxWait):
	}
}
