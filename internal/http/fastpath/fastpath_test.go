package fastpath

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/http/pace"
	"klatch/internal/http/traffic"
	"klatch/internal/listener/connqueue"
)

const hit = "GET /hit HTTP/1.1\r\nHost: a\r\n\r\n"

func writeHeader(w http.ResponseWriter) {
	w.Header().Set("Date", "today")
	w.Header().Set("Content-Type", "text/plain")
	w.Header().Set("Content-Length", "4")
	w.WriteHeader(http.StatusOK)
}

// respond sends a body that names the path that the response takes.
func respond(w http.ResponseWriter) {
	writeHeader(w)
	if own, ok := w.(*response); ok && own.started {
		fmt.Fprint(w, "fast")
	} else {
		fmt.Fprint(w, "slow")
	}
}

// rig is a server with one client, whose connection has no buffer.
type rig struct {
	*testing.T
	server   *http.Server
	listener *Listener
	client   net.Conn
	in       *bufio.Reader
	log      strings.Builder
}

// run calls test in virtual time, with a connection that is on the fast path. handler serves all paths except /hit.
func run(t *testing.T, handler http.HandlerFunc, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		client, accepted := net.Pipe()
		defer client.Close()
		r := &rig{T: t, client: client, in: bufio.NewReader(client)}
		mux := http.NewServeMux()
		mux.Handle("/", handler)
		mux.HandleFunc("/hit", func(w http.ResponseWriter, _ *http.Request) { respond(w) })
		r.server = &http.Server{
			Handler: mux, IdleTimeout: time.Hour, ErrorLog: log.New(&r.log, "", 0),
			ConnContext: traffic.Connection, ConnState: func(net.Conn, http.ConnState) {},
		}
		defer r.server.Close()
		socket := connqueue.New(accepted.LocalAddr())
		r.listener = Listen(r.server, pace.Listener(socket, 500))
		go r.server.Serve(r.listener)
		socket.Give(t.Context(), accepted)
		r.send(hit + hit)
		r.expect("slow", "fast")
		test(r)
	})
}

func (r *rig) send(pieces ...string) {
	for _, piece := range pieces {
		fmt.Fprint(r.client, piece)
		synctest.Wait()
	}
}

func (r *rig) get() { r.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n") }

// expect reads a response for each body. The body "closed" stands for an error.
func (r *rig) expect(bodies ...string) {
	r.Helper()
	for i, want := range bodies {
		var got []byte
		response, err := http.ReadResponse(r.in, nil)
		if err == nil {
			got, err = io.ReadAll(response.Body)
		}
		if err != nil {
			got = []byte("closed")
		}
		if string(got) != want {
			r.Fatalf("response %d = %q, %v, want %q", i, got, err, want)
		}
	}
}

func TestConnectionReturnsToFastPath(t *testing.T) {
	calls := 0
	run(t, func(w http.ResponseWriter, _ *http.Request) {
		calls++
		Leave(w)
		respond(w)
	}, func(r *rig) {
		r.get()
		r.send(hit)
		r.expect("slow", "fast")
		if calls != 1 {
			r.Errorf("the handler ran %d times for a miss, want once", calls)
		}
		r.send(hit[:9], hit[9:]+hit)
		r.expect("slow", "fast")
		r.send("GET /hit HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n" + hit)
		r.expect("slow", "fast")
		r.send("POST /hit HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\na", "b"+hit+hit)
		r.expect("slow", "slow", "fast")
	})
}

func TestIdleConnectionHasNoLoop(t *testing.T) {
	run(t, http.NotFound, func(r *rig) {
		time.Sleep(r.server.IdleTimeout - time.Second)
		stacks := make([]byte, 1<<20)
		if got := string(stacks[:runtime.Stack(stacks, true)]); strings.Contains(got, "iter.Pull") {
			r.Errorf("goroutines = %s, want no coroutine", got)
		}
		r.send(hit + hit)
		r.expect("slow", "fast")
	})
}

func TestIdleTimeoutCountsFromLastHit(t *testing.T) {
	for _, start := range []string{"", "GE"} {
		run(t, http.NotFound, func(r *rig) {
			began := time.Now()
			time.Sleep(time.Second)
			r.send(start)
			r.expect("closed")
			if got := time.Since(began); got != r.server.IdleTimeout {
				r.Errorf("%q: closed after %v, want %v", start, got, r.server.IdleTimeout)
			}
		})
	}
}

func TestDoubtfulConnectionStaysOnNormalPath(t *testing.T) {
	for _, field := range []string{
		"Transfer-Encoding: chunked\r\n\r\n0", "Expect: 100-continue", "Upgrade: a", "A: b\r\n c", "A: b\nC: d",
		"A: " + strings.Repeat("a", maxHeader),
	} {
		run(t, http.NotFound, func(r *rig) {
			r.send("GET /hit HTTP/1.1\r\nHost: a\r\n" + field + "\r\n\r\n" + hit)
			r.expect("slow", "slow")
		})
	}
}

func TestDisconnectCancelsMiss(t *testing.T) {
	var ctx context.Context
	run(t, func(w http.ResponseWriter, r *http.Request) {
		ctx = r.Context()
		Leave(w)
		<-ctx.Done()
	}, func(r *rig) {
		r.get()
		time.Sleep(2 * time.Hour)
		before := ctx.Err()
		r.client.Close()
		synctest.Wait()
		if before != nil || ctx.Err() == nil {
			r.Errorf("context = %v before the disconnect and %v after, want nil and canceled", before, ctx.Err())
		}
	})
}

func TestResponseCanCloseConnection(t *testing.T) {
	run(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Connection", "close")
		respond(w)
	}, func(r *rig) {
		r.get()
		r.send(hit)
		r.expect("slow", "closed")
	})
}

func TestBodyOfWrongLengthClosesConnection(t *testing.T) {
	for _, body := range []string{"abc", "abcde"} {
		run(t, func(w http.ResponseWriter, _ *http.Request) {
			writeHeader(w)
			fmt.Fprint(w, body)
		}, func(r *rig) {
			r.send("GET / HTTP/1.1\r\nHost: a\r\n\r\n" + hit)
			r.expect("closed")
		})
	}
}

func TestHeaderIsWrittenAsByServer(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	pick := func(from ...string) string { return from[random.IntN(len(from))] }
	var got strings.Builder
	w := &response{out: bufio.NewWriter(&got)}
	for range 2000 {
		w.header = http.Header{"Date": {"today"}}
		for range random.IntN(4) {
			w.header.Add(pick("A", "Z", "A\r\nB"), pick("a", "", " a\t", "a\rb", "a\nb", strings.Repeat("a", 5000)))
		}
		var want strings.Builder
		got.Reset()
		w.started = false
		w.WriteHeader(http.StatusNotModified)
		err := errors.Join(w.FlushError(), w.header.Write(&want))
		if err != nil || got.String() != "HTTP/1.1 304 Not Modified\r\n"+want.String()+"\r\n" {
			t.Fatalf("got %.200q, %v, want the fields %.200q", &got, err, &want)
		}
	}
}

func TestSlowReaderIsDisconnected(t *testing.T) {
	run(t, http.NotFound, func(r *rig) {
		r.send(hit)
		time.Sleep(10 * time.Minute)
		r.expect("closed")
	})
}

func TestPanicClosesConnection(t *testing.T) {
	for _, step := range []func(http.ResponseWriter){respond, Leave} {
		run(t, func(w http.ResponseWriter, _ *http.Request) {
			step(w)
			panic("bug")
		}, func(r *rig) {
			r.get()
			r.expect("closed")
			if got := r.log.String(); !strings.Contains(got, "TestPanicClosesConnection") {
				r.Errorf("log = %q, want the handler's stack", got)
			}
			if err := r.listener.Drain(r.Context()); err != nil {
				r.Errorf("Drain() = %v, want nil", err)
			}
		})
	}
}

func TestShutdownWaitsForRequests(t *testing.T) {
	for _, c := range []struct {
		miss    bool
		timeout time.Duration
		want    string
	}{
		{false, time.Hour, "fast"}, {true, time.Hour, "slow"},
		{false, time.Second, "closed"}, {true, time.Second, "closed"},
	} {
		run(t, func(w http.ResponseWriter, _ *http.Request) {
			time.Sleep(time.Minute)
			if c.miss {
				Leave(w)
			}
			respond(w)
		}, func(r *rig) {
			r.get()
			ctx, cancel := context.WithTimeout(r.Context(), c.timeout)
			defer cancel()
			result := make(chan error)
			go func() { result <- errors.Join(r.listener.Drain(ctx), r.server.Shutdown(ctx), r.server.Close()) }()
			r.expect(c.want, "closed")
			if err := <-result; (err != nil) != (c.want == "closed") {
				r.Errorf("%+v: Shutdown() = %v, want an error only for an aborted request", c, err)
			}
			time.Sleep(time.Minute)
		})
	}
}
