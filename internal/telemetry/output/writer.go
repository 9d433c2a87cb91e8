// Package output writes the log of a process without waiting for the program that reads it.
//
// A write to a pipe that is full waits until the other program reads on. A node that waited there would stop answering.
package output

import (
	"bytes"
	"io"
	"sync"
	"time"
)

// maxWaiting limits the bytes that wait for a slow reader. Further lines are lost.
const maxWaiting = 1 << 20

// Writer passes lines on to another writer in the background. It keeps their order. It is safe for concurrent use.
type Writer struct {
	out io.Writer
	// onResume is called after lines were lost, as soon as a line could be written again.
	onResume func(lost int)

	mu      sync.Mutex // guards all below
	waiting []byte
	lost    int
	idle    chan struct{} // closed when no line waits; nil: no line waits now
}

// New returns a writer that passes lines on to out. The function onResume is called when out accepts lines again after some were
// lost. It may write to the writer, and it may be nil.
func New(out io.Writer, onResume func(lost int)) *Writer {
	return &Writer{out: out, onResume: onResume}
}

// Write takes one or more whole lines. It never waits and returns no error. The lines are lost if too many lines wait already.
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
		go w.pass() // ends when no line waits; Flush waits for it
	}
	return len(lines), nil
}

var newline = []byte("\n")

// pass writes all waiting lines.
func (w *Writer) pass() {
	for lines := w.next(); lines != nil; lines = w.next() {
		_, err := w.out.Write(lines)
		w.mu.Lock()
		if err != nil {
			w.lost += bytes.Count(lines, newline)
		}
		lost := w.lost
		if err == nil {
			w.lost = 0
		}
		w.mu.Unlock()
		if err == nil && lost > 0 && w.onResume != nil {
			w.onResume(lost)
		}
	}
}

// next returns the waiting lines, or nil if there are none.
func (w *Writer) next() []byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.waiting
	if w.waiting = nil; lines == nil {
		close(w.idle)
		w.idle = nil
	}
	return lines
}

// Lost returns how many lines were lost since a line could last be written.
func (w *Writer) Lost() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lost
}

// Flush waits until all lines are written, but not longer than maxWait.
func (w *Writer) Flush(maxWait time.Duration) {
	w.mu.Lock()
	idle := w.idle
	w.mu.Unlock()
	if idle == nil {
		return
	}
	timer := time.NewTimer(maxWait)
	defer timer.Stop()
	select {
	case <-idle:
	case <-timer.C:
	}
}
