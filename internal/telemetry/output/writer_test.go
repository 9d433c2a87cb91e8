package output

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// reader simulates the program that consumes the output. Writes block until blocked is closed, and fail while gone is
// set.
type reader struct {
	blocked chan struct{}
	gone    bool
	text    strings.Builder
}

func (r *reader) Write(p []byte) (int, error) {
	<-r.blocked
	if r.gone {
		return 0, errors.New("broken pipe")
	}
	return r.text.Write(p)
}

func TestWriterPreservesOrder(t *testing.T) {
	r := &reader{blocked: make(chan struct{})}
	close(r.blocked)
	w, want := New(r, nil), ""
	for i := range 1000 {
		line := fmt.Sprintln("line", i)
		want += line
		fmt.Fprint(w, line)
	}
	w.Flush(time.Minute)
	if r.text.String() != want || w.Lost() != 0 {
		t.Errorf("got %d bytes, want %d; %d lines were lost", r.text.Len(), len(want), w.Lost())
	}
}

func TestWriterDoesNotBlockOnStalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &reader{blocked: make(chan struct{})}
		resumed := 0
		w := New(r, func(lost int) { resumed += lost })
		line := strings.Repeat("x", 1023) + "\n"
		for range 3 * maxWaiting / len(line) {
			fmt.Fprint(w, line)
		}
		began := time.Now()
		w.Flush(time.Second)
		if took := time.Since(began); took != time.Second {
			t.Errorf("Flush took %s, want 1s", took)
		}
		lost := w.Lost()
		if lost < maxWaiting/len(line) {
			t.Errorf("Lost() = %d, want at least a full buffer", lost)
		}
		close(r.blocked)
		w.Flush(time.Minute)
		if resumed != lost || w.Lost() != 0 {
			t.Errorf("%d lines were reported and %d are still counted, want %d and 0", resumed, w.Lost(), lost)
		}
	})
}

func TestWriterResumesAfterError(t *testing.T) {
	r := &reader{blocked: make(chan struct{}), gone: true}
	close(r.blocked)
	w := New(r, nil)
	fmt.Fprintln(w, "one")
	w.Flush(time.Minute)
	if w.Lost() != 1 {
		t.Errorf("Lost() = %d, want 1", w.Lost())
	}
	r.gone = false
	fmt.Fprintln(w, "two")
	w.Flush(time.Minute)
	if r.text.String() != "two\n" || w.Lost() != 0 {
		t.Errorf("got %q and %d lost lines, want the second line and 0", r.text.String(), w.Lost())
	}
}

// Lost returns the number of lines dropped since the last successful write.
func (w *Writer) Lost() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lost
}
