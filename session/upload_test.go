package session

import (
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
)

// upload sends node 0 a request with a body of length bytes, pausing for stall after the first byte.
func (n *nodes) upload(cookie string, length int, stall time.Duration, handler http.HandlerFunc) int {
	body, client := io.Pipe()
	defer body.Close()
	go func() {
		if _, err := client.Write([]byte("x")); err != nil { // the handler has not run
			return
		}
		time.Sleep(stall)
		_, _ = client.Write([]byte(strings.Repeat("x", length-1)))
		client.Close()
	}()
	request, resp := httptest.NewRequest(http.MethodPost, "/", body), httptest.NewRecorder()
	request.ContentLength = int64(length)
	request.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
	middleware(n.all[0], sessionhttp.Policy{})(handler).ServeHTTP(resp, request)
	return resp.Code
}

// A stalled upload must not block the session's other requests.
func TestMiddlewareYieldsLockDuringStalledUpload(t *testing.T) {
	for name, test := range map[string]struct {
		length  int
		before  bool // the handler reads the session before the body
		maxWait time.Duration
		want    int
		n       int
	}{
		"a small body":                         {length: 1000, want: http.StatusOK, n: 11},
		"a large body":                         {length: earlyBody + 1, maxWait: maxStall, want: http.StatusOK, n: 11},
		"a small body read after the session ": {length: 1000, before: true, want: http.StatusOK, n: 11},
	} {
		t.Run(name, func(t *testing.T) {
			configure := func(o *sessiondb.Options) { o.Locking = rules.Exclusive }
			onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
				s := n.create(0, map[string]string{"n": "0"})
				cookie := s.Token().Cookie()
				increment := func(_ http.ResponseWriter, r *http.Request) {
					before := From(r).Int
					From(r).User() // as an authentication middleware does
					seen := 0
					if test.before {
						seen = before("n")
					}
					text, err := io.ReadAll(r.Body)
					if r.Method == http.MethodPost && (err != nil || len(text) != test.length) {
						t.Errorf("ReadAll() = %d bytes, %v; want %d", len(text), err, test.length)
					}
					if !test.before {
						seen = before("n")
					}
					_ = From(r).Set("n", seen+1)
				}
				var uploading sync.WaitGroup
				uploading.Go(func() {
					if got := n.upload(cookie, test.length, time.Minute, increment); got != test.want {
						t.Errorf("upload status = %d, want %d", got, test.want)
					}
				})
				time.Sleep(time.Millisecond)
				begun := time.Now()
				for i := range 10 {
					visit(n.all[i%3], cookie, increment)
				}
				if took := time.Since(begun); took > test.maxWait {
					t.Errorf("ten other requests took %s, want at most %s", took, test.maxWait)
				}
				uploading.Wait()
				visit(n.all[1], cookie, func(_ http.ResponseWriter, r *http.Request) {
					if got := From(r).Int("n"); got != test.n {
						t.Errorf("n=%d, want %d", got, test.n)
					}
				})
			})
		})
	}
}

func TestStalledUploadsSpendCreditOnce(t *testing.T) {
	configure := func(o *sessiondb.Options) { o.Locking = rules.Exclusive }
	stalls := []time.Duration{2 * time.Second, 4 * time.Second, 8 * time.Second, time.Minute}
	for seed := range uint64(30) {
		onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
			random := rand.New(rand.NewPCG(seed, 0))
			cookie := n.create(0, map[string]string{"credit": "1"}).Token().Cookie()
			var payments atomic.Int32
			var running sync.WaitGroup
			for range 4 {
				bodyFirst := random.IntN(2) == 0
				pay := func(_ http.ResponseWriter, r *http.Request) {
					if bodyFirst {
						_, _ = io.Copy(io.Discard, r.Body)
					}
					credit := From(r).Int("credit")
					_, _ = io.Copy(io.Discard, r.Body)
					if credit > 0 {
						payments.Add(1)
						_ = From(r).Set("credit", credit-1)
					}
				}
				stall := stalls[random.IntN(len(stalls))]
				running.Go(func() { n.upload(cookie, earlyBody+1, stall, pay) })
				time.Sleep(maxStall + 200*time.Millisecond)
			}
			running.Wait()
			if got := payments.Load(); got != 1 {
				t.Errorf("seed %d: got %d payments, want 1", seed, got)
			}
		})
	}
}

// If the client disconnects in the middle of the body, the handler must get the error.
func TestReadEarlyKeepsBodyError(t *testing.T) {
	broken := errors.New("connection reset")
	for name, read := range map[string]func(io.Reader) error{
		"read": func(body io.Reader) error { _, err := io.ReadAll(body); return err },
		"copy": func(body io.Reader) error { _, err := io.Copy(io.Discard, body); return err },
	} {
		r := httptest.NewRequest(http.MethodPost, "/", io.MultiReader(strings.NewReader("half"), errorReader{broken}))
		r.ContentLength = 8
		readEarly(r)
		if err := read(r.Body); !errors.Is(err, broken) {
			t.Errorf("%s: got %v, want %v", name, err, broken)
		}
	}
}

type errorReader struct{ err error }

func (r errorReader) Read([]byte) (int, error) { return 0, r.err }
