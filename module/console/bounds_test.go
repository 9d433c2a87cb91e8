package console

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/budget"
	"klatch/internal/testkit/netsim"
)

func TestStalledFormTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := withoutCluster()
		defer c.close()
		server := netsim.NewServer(t, c.Handler("admin", http.NotFoundHandler()))
		conn, err := server.Listener.(*netsim.Listener).Dial(t.Context(), "", "")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(2 * requestTimeout))
		if _, err := io.WriteString(conn, "POST /login HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n"+
			"Content-Type: application/x-www-form-urlencoded\r\n\r\ntoken="); err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(io.Discard, conn); err != nil {
			t.Errorf("reading the response: %v, want the connection closed after %s", err, requestTimeout)
		}
	})
}

func TestLargePageNeedsTheBudget(t *testing.T) {
	c := withoutCluster()
	c.host.Buffers = budget.New(0)
	defer c.close()
	for size, want := range map[int]int{100: http.StatusOK, budget.Small: http.StatusServiceUnavailable} {
		w, long := httptest.NewRecorder(), message{Text: strings.Repeat("x", size)}
		request{console: c, w: w}.write(http.StatusOK, "message", frame{Data: long})
		if w.Code != want {
			t.Errorf("a page with %d bytes of data has status %d, want %d", size, w.Code, want)
		}
	}
}
