package pace

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit"
)

const minRate = 500

// uploading is a ResponseWriter that sets read deadlines on the request body's conn, like net/http.
type uploading struct {
	*httptest.ResponseRecorder
	conn net.Conn
}

// SetReadDeadline is called by http.ResponseController.
func (u uploading) SetReadDeadline(t time.Time) error { return u.conn.SetReadDeadline(t) }

func TestBodyMinRate(t *testing.T) {
	for name, c := range map[string]struct {
		bytes int           // chunk size
		pause time.Duration // client delay before each chunk
		read  time.Duration // handler time per chunk
		waive bool
		want  error
	}{
		"a fast client":                  {bytes: 1 << 20},
		"a slow line":                    {bytes: 700, pause: time.Second},
		"a line that fails now and then": {bytes: 8 << 10, pause: 9 * time.Second},
		"a client that trickles":         {bytes: 1, pause: time.Second, want: ErrSlow},
		"a client below the rate":        {bytes: 300, pause: time.Second, want: ErrSlow},
		"a client that stops":            {bytes: 1 << 20, pause: time.Hour, want: ErrSlow},
		"a handler that is slow itself":  {bytes: 10, read: time.Minute},
		"full duplex after StopPacing":   {bytes: 1, pause: time.Hour, waive: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				from, to := net.Pipe()
				var client sync.WaitGroup
				defer client.Wait()
				defer from.Close()
				client.Go(func() {
					for range 100 {
						time.Sleep(c.pause)
						if _, err := to.Write(make([]byte, c.bytes)); err != nil {
							return
						}
					}
					to.Close()
				})
				request := httptest.NewRequest(http.MethodPost, "/", from)
				Handler(minRate, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					if c.waive {
						r.Body.(*Body).StopPacing()
					}
					piece, began := make([]byte, 1<<20), time.Now()
					var err error
					for err == nil {
						_, err = r.Body.Read(piece)
						time.Sleep(c.read)
					}
					if c.want == nil && err != io.EOF || c.want != nil && !errors.Is(err, c.want) {
						t.Errorf("the body ended with %v, want %v", err, c.want)
					}
					if took := time.Since(began); c.want != nil && took > Grace {
						t.Errorf("read failed after %s, want at most %s", took, Grace)
					}
				})).ServeHTTP(uploading{httptest.NewRecorder(), from}, request)
			})
		})
	}
}

// once is a listener that accepts one connection.
type once struct {
	net.Listener
	conn net.Conn
}

func (o once) Accept() (net.Conn, error) { return o.conn, nil }

func TestConnTimesOutSlowReader(t *testing.T) {
	for name, c := range map[string]struct {
		bytes int // client read rate per second
		want  error
	}{
		"a slow client":           {bytes: 600},
		"a client below the rate": {bytes: 400, want: os.ErrDeadlineExceeded},
		"a client that stops":     {bytes: 0, want: os.ErrDeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server, client := net.Pipe()
				var reading sync.WaitGroup
				defer reading.Wait()
				defer client.Close()
				accepted, err := Listener(once{conn: server}, minRate).Accept()
				if err != nil {
					t.Fatal(err)
				}
				defer accepted.Close()
				reading.Go(func() {
					piece, err := make([]byte, c.bytes), error(nil)
					for c.bytes > 0 && err == nil {
						_, err = io.ReadFull(client, piece)
						time.Sleep(time.Second)
					}
				})
				for range 3 { // pause between writes, like an event stream
					if _, err = accepted.Write(make([]byte, 200<<10)); err != nil {
						break
					}
					time.Sleep(time.Hour)
				}
				if !errors.Is(err, c.want) {
					t.Errorf("got %v, want %v", err, c.want)
				}
			})
		})
	}
}

func TestConnToleratesKernelBuffering(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	client, err := net.Dial("tcp", socket.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	const timeout, size = 2 * time.Second, 6 << 20
	server, err := listener{socket, timeout}.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	var reading sync.WaitGroup
	defer reading.Wait()
	defer client.Close()
	reading.Go(func() {
		for piece, err := make([]byte, 64<<10), error(nil); err == nil; time.Sleep(200 * time.Millisecond) {
			_, err = io.ReadFull(client, piece)
		}
	})
	var longest time.Duration
	for written := 0; written < size; written += chunkBytes {
		began := time.Now()
		if _, err := server.Write(make([]byte, chunkBytes)); err != nil {
			t.Fatalf("after %d bytes: %v", written, err)
		}
		longest = max(longest, time.Since(began))
	}
	t.Logf("the longest write took %s", longest)
}

// The client reads from the connection but not from this stream.
func TestStreamTimesOutStalledReader(t *testing.T) {
	t.Parallel()
	ended := make(chan error, 1)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ProtoMajor != 2 {
			t.Errorf("protocol = %s, want HTTP/2", r.Proto)
		}
		s := &stream{ResponseWriter: w, control: http.NewResponseController(w), maxWait: time.Second}
		if err := s.control.Flush(); err != nil { // the timeout must not reset the stream before its header is sent
			t.Error(err)
		}
		_, err := s.Write(make([]byte, 64<<20))
		ended <- err
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	response, err := server.Client().Get(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	select {
	case err := <-ended:
		if err == nil {
			t.Error("Write succeeded, want a timeout")
		}
	case <-time.After(30 * time.Second):
		t.Error("Write is still blocked after 30s")
	}
}
