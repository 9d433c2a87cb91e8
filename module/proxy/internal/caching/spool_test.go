package caching

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"klatch/internal/budget"
)

func TestSpoolHonorsLimit(t *testing.T) {
	body := bytes.Repeat([]byte("0123456789"), 100_000)
	s := newSpool(64<<10, func() {}, nil)
	var reading sync.WaitGroup
	for i := range 3 {
		r, ok := s.reader(t.Context())
		if !ok {
			t.Fatal("reader failed on an empty spool")
		}
		reading.Go(func() {
			defer r.Close()
			source := io.Reader(r)
			if i == 0 {
				source = iotest.OneByteReader(io.LimitReader(r, 1000)) // slow, and closed after 1000 bytes
			}
			got, err := io.ReadAll(source)
			if err != nil || !bytes.HasPrefix(body, got) || i > 0 && len(got) != len(body) {
				t.Errorf("reader %d got %d bytes, %v", i, len(got), err)
			}
		})
	}
	if kept := fill(s, bytes.NewReader(body), -1); kept {
		t.Error("a body over the limit was stored")
	}
	reading.Wait()
	if cap(s.buf) > 2*s.limit {
		t.Errorf("the spool holds %d bytes, its limit is %d", cap(s.buf), s.limit)
	}
	if _, ok := s.reader(t.Context()); ok {
		t.Error("reader succeeded after the start of the body was dropped")
	}
}

func TestSpoolDiscardsTruncatedBody(t *testing.T) {
	s := newSpool(1<<10, func() {}, nil)
	r, _ := s.reader(t.Context())
	broken := errors.New("broken")
	if kept := fill(s, io.MultiReader(bytes.NewReader([]byte("half")), iotest.ErrReader(broken)), 8); kept {
		t.Error("half a body was stored")
	}
	if got, err := io.ReadAll(r); string(got) != "half" || !errors.Is(err, broken) {
		t.Errorf("the reader got %q, %v, want half and the read error", got, err)
	}
}

func TestSpoolCancelsOrphanedFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s := newSpool(1<<10, cancel, nil)
		r, _ := s.reader(t.Context())
		r.Close()
		time.Sleep(orphanTime - time.Second)
		again, _ := s.reader(t.Context()) // a new reader stops the orphan timer
		time.Sleep(orphanTime)
		if ctx.Err() != nil {
			t.Error("fetch was canceled despite an active reader")
		}
		again.Close()
		time.Sleep(orphanTime + time.Second)
		if ctx.Err() == nil {
			t.Error("fetch was not canceled after orphanTime without readers")
		}
	})
}

// fill fills s and reports whether the body was stored.
func fill(s *spool, body io.Reader, length int64) (kept bool) {
	s.fill(body, length, func(whole []byte) *object {
		kept = true
		return &object{body: whole}
	})
	return kept
}

func TestSpoolsShareReceivingBudget(t *testing.T) {
	b := budget.New(500 << 10) // has room for one body
	body := bytes.Repeat([]byte("x"), 200<<10)
	first, release := io.Pipe()
	done := make(chan bool)
	one := newSpool(1<<20, func() {}, b)
	go func() {
		done <- fill(one, first, int64(len(body)))
	}()
	_, _ = release.Write(body[:minSpool]) // the first spool now holds its reservation
	other := newSpool(1<<20, func() {}, b)
	if kept := fill(other, bytes.NewReader(body), int64(len(body))); kept {
		t.Error("a body was stored although there is no memory for it")
	}
	_, _ = release.Write(body[minSpool:])
	release.Close()
	kept := <-done
	if used, _ := b.Stats(); !kept || used != 0 {
		t.Errorf("first body stored = %t with %d bytes still reserved, want true and 0", kept, used)
	}
}

func TestSpoolAllocatesBodyOfKnownLengthOnce(t *testing.T) {
	body := make([]byte, 4<<20)
	allocations := testing.AllocsPerRun(1, func() {
		s := newSpool(8<<20, func() {}, nil)
		s.length = len(body)
		for part := range slices.Chunk(body, 32<<10) {
			s.grow(len(part))
			s.buf = append(s.buf, part...)
		}
	})
	if allocations > 8 {
		t.Errorf("buffering 4 MiB made %v allocations, want at most 8", allocations)
	}
}
