package caching

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/budget"
)

// expectBody sends a request and fails the test unless the full body arrives.
func expectBody(t *testing.T, url string, size int, fields ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	set(request.Header, fields...)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	n, err := io.Copy(io.Discard, response.Body)
	if response.StatusCode != http.StatusOK || n != int64(size) || err != nil {
		t.Errorf("got %s with %d bytes of %d, %v", response.Status, n, size, err)
	}
}

func TestProxyStreamsBodyOverSmallLimit(t *testing.T) {
	const size = 200 << 10
	for _, limit := range []int{1, 1000, 40 << 10, 64 << 10} {
		t.Run(strconv.Itoa(limit), func(t *testing.T) {
			p := newProxy(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Cache-Control", "max-age=60")
				for range 20 {
					_, _ = w.Write(make([]byte, size/20))
				}
			}, func(o *Options) { o.MaxObject = limit })
			expectBody(t, listen(t, p).URL, size)
		})
	}
}

func TestProxyServesConditionalRequestWithoutBudget(t *testing.T) {
	const size = 2 << 20
	p := newProxy(t, func(w http.ResponseWriter, _ *http.Request) {
		set(w.Header(), "Cache-Control: max-age=60", `ETag: "2"`, fmt.Sprint("Content-Length: ", size))
		_, _ = w.Write(make([]byte, size))
	}, func(o *Options) { o.MaxBytes, o.Buffers = 1<<20, budget.New(1<<20) })
	expectBody(t, listen(t, p).URL, size, `If-None-Match: "1"`)
}

func TestProxyRefetchesStaleResponseWithoutBudget(t *testing.T) {
	const size = 200 << 10
	var changes atomic.Int64
	p := newProxy(t, func(w http.ResponseWriter, _ *http.Request) {
		set(w.Header(), "Cache-Control: no-cache", fmt.Sprintf(`ETag: "%d"`, changes.Add(1)),
			fmt.Sprint("Content-Length: ", size))
		_, _ = w.Write(make([]byte, size))
	}, func(o *Options) { o.Buffers = budget.New(4 << 20) })
	url := listen(t, p).URL
	expectBody(t, url, size)
	// Exhaust the budget, as concurrent responses would.
	for (&budget.Reservation{Budget: p.opts.Buffers, Account: receivingAccount}).Grow(size / 2) {
	}
	expectBody(t, url, size)
}

func TestSpoolRemovesStalledReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSpool(64<<10, func() {}, nil)
		stopped, _ := s.reader(t.Context())
		defer stopped.Close()
		reader, _ := s.reader(t.Context())
		defer reader.Close()
		const size = 1 << 20
		go fill(s, bytes.NewReader(make([]byte, size)), -1)
		if n, err := io.Copy(io.Discard, reader); n != size || err != nil {
			t.Errorf("the other got %d bytes of %d, %v", n, size, err)
		}
		if _, err := stopped.Read(make([]byte, 1)); !errors.Is(err, errReaderRemoved) {
			t.Errorf("stalled reader: Read error = %v, want errReaderRemoved", err)
		}
	})
}
