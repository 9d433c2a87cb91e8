package klatchtest_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"klatch"
	"klatch/klatchtest"
	"klatch/session"
)

func cart(w http.ResponseWriter, r *http.Request) {
	s := session.From(r)
	fmt.Fprintf(w, "%s has %d items", s.User(), s.Int("items"))
}

// The how-to guide shows this test.
func TestCart(t *testing.T) {
	node := klatchtest.Open(t)
	r := klatchtest.Login(t, node, httptest.NewRequest("GET", "/cart", nil), "ann", map[string]any{"items": 2})

	w := httptest.NewRecorder()
	node.Middleware(http.HandlerFunc(cart)).ServeHTTP(w, r)
	if got := w.Body.String(); got != "ann has 2 items" {
		t.Errorf("got %q, want ann has 2 items", got)
	}
}

func expectCart(t *testing.T, node *klatch.Node, r *http.Request, want string) {
	t.Helper()
	w := httptest.NewRecorder()
	if node.Middleware(http.HandlerFunc(cart)).ServeHTTP(w, r); w.Body.String() != want {
		t.Errorf("got %q, want %q", w.Body, want)
	}
}

func newRequest() *http.Request { return httptest.NewRequest(http.MethodGet, "/", nil) }

func TestOpenIsolatesNodesAndLeavesNoFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	first, second := klatchtest.Open(t), klatchtest.Open(t)
	r := klatchtest.Login(t, first, newRequest(), "ann", nil)
	expectCart(t, first, r, "ann has 0 items")
	expectCart(t, second, r, " has 0 items")
	if files, err := os.ReadDir("."); len(files) > 0 || err != nil {
		t.Errorf("got the files %v, %v, want none", files, err)
	}
}

// A bubble cannot advance its clock while a goroutine listens on a port, and fails if one outlives the test.
func TestOpenInBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := klatchtest.Open(t, klatch.Config{Idle: time.Minute})
		r := klatchtest.Login(t, node, newRequest(), "ann", nil)
		expectCart(t, node, r, "ann has 0 items")
		time.Sleep(2 * time.Minute)
		expectCart(t, node, r, " has 0 items")
	})
}

func TestLoginReplacesOnlySessionCookie(t *testing.T) {
	node := klatchtest.Open(t, klatch.Config{Cookie: klatch.Cookie{Name: "__Host-s"}})
	r := newRequest()
	r.AddCookie(&http.Cookie{Name: "theme", Value: "dark"})
	ann := klatchtest.Login(t, node, r, "ann", nil)
	anonymous := klatchtest.Login(t, node, ann, "", map[string]any{"items": 1})
	expectCart(t, node, r, " has 0 items")
	expectCart(t, node, ann, "ann has 0 items")
	expectCart(t, node, anonymous, " has 1 items")
	if _, err := anonymous.Cookie("theme"); err != nil {
		t.Errorf("Cookie(theme) = %v, want it kept", err)
	}
}

func TestCloseEndsWatchesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := klatchtest.Open(t)
		ended := make(chan error, 1)
		go node.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			ctx, cancel := session.From(r).Watch(r.Context())
			defer cancel()
			<-ctx.Done()
			ended <- context.Cause(ctx)
		})).ServeHTTP(httptest.NewRecorder(), klatchtest.Login(t, node, newRequest(), "ann", nil))
		synctest.Wait()
		began := time.Now()
		if err := node.Close(); err != nil || time.Since(began) > time.Second {
			t.Errorf("Close() = %v after %s, want nil at once", err, time.Since(began))
		}
		if err := <-ended; !errors.Is(err, session.ErrClosed) {
			t.Errorf("the watch ended with %v, want ErrClosed", err)
		}
	})
}
