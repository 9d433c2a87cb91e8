package output

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// reader is a program that reads the output. It waits while blocked is locked, and fails while gone is set.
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

func TestLinesArriveInOrder(t *testing.T) {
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

func TestNoWriteWaitsForAReaderThatStopped(t *testing.T) {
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
			t.Errorf("Flush waited for %s", took)
		}
		lost := w.Lost()
		if lost < maxWaiting/len(line) {
			t.Errorf("%d lines were lost", lost)
		}
		close(r.blocked)
		w.Flush(time.Minute)
		if resumed != lost || w.Lost() != 0 {
			t.Errorf("%d lines were reported and %d are still counted, want %d and 0", resumed, w.Lost(), lost)
		}
	})
}

func TestAReaderThatComesBackGetsTheNextLines(t *testing.T) {
	r := &reader{blocked: make(chan struct{}), gone: true}
	close(r.blocked)
	w := New(r, nil)
	fmt.Fprintln(w, "one")
	w.Flush(time.Minute)
	if w.Lost() != 1 {
		t.Errorf("%d lines were lost, want 1", w.Lost())
	}
	r.gone = false
	fmt.Fprintln(w, "two")
	w.Flush(time.Minute)
	if r.text.String() != "two\n" || w.Lost() != 0 {
		t.Errorf("got %q, and %d lines still count as lost", r.text.String(), w.Lost())
	}
}
