package session

import (
	"bytes"
	"context"
	"errors"
	"io"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"klatch/internal/sessionhttp"
)

// The module test/routers compares whole responses on real routers. These tests cover what it cannot observe.

// wrapper is the writer of an unknown framework or middleware.
type wrapper struct{ http.ResponseWriter }

func (w wrapper) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// echoLike has the method by which the middleware recognizes Echo.
type echoLike struct{ wrapper }

func (echoLike) Before(func()) {}

// serveOnce runs handler behind the middleware, and recovers from http.ErrAbortHandler.
func serveOnce(n *nodes, w http.ResponseWriter, r *http.Request, handler http.HandlerFunc) {
	defer func() {
		if p := recover(); p != nil && p != any(http.ErrAbortHandler) {
			panic(p)
		}
	}()
	middleware(n.all[0], sessionhttp.Policy{})(handler).ServeHTTP(w, r)
}

func TestWriterStaysOpenOnlyForFrameworks(t *testing.T) {
	n := newNodes(t, nil)
	defer n.close()
	for _, ending := range []string{"return", "panic", "write"} {
		for _, outer := range []string{"server", "wrapper", "framework", "wrapped framework"} {
			sent := httptest.NewRecorder()
			to := map[string]http.ResponseWriter{
				"server": sent, "wrapper": wrapper{sent}, "framework": echoLike{wrapper{sent}},
				"wrapped framework": wrapper{echoLike{wrapper{sent}}},
			}[outer]
			var kept http.ResponseWriter
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			serveOnce(n, to, r, func(w http.ResponseWriter, _ *http.Request) {
				kept = w
				switch w.Header().Set("Early", "1"); ending {
				case "panic":
					panic(http.ErrAbortHandler)
				case "write":
					w.WriteHeader(http.StatusOK)
				}
			})
			kept.Header().Set("Late", "1")
			_, err := io.WriteString(kept, "late")
			want := strings.HasSuffix(outer, "framework") || outer == "wrapper" && ending != "write"
			if (err == nil) != want || (sent.Body.Len() > 0) != want || (sent.Header().Get("Late") != "") != want ||
				sent.Header().Get("Early") == "" {
				t.Errorf("%s inside a %s: got %v, %v and %q; want the header Early, and late output: %t",
					ending, outer, err, sent.Header(), sent.Body, want)
			}
		}
	}
}

func TestMiddlewareSendsCookieOfLoginBeforePanic(t *testing.T) {
	n := newNodes(t, nil)
	defer n.close()
	sent := httptest.NewRecorder()
	serveOnce(n, sent, httptest.NewRequest(http.MethodGet, "/", nil), func(_ http.ResponseWriter, r *http.Request) {
		if err := From(r).Login(r.Context(), "ann"); err != nil {
			t.Error(err)
		}
		panic(http.ErrAbortHandler)
	})
	if len(sent.Result().Cookies()) != 1 || sent.Header().Get("Cache-Control") != "private" {
		t.Errorf("got headers %v, want a cookie and Cache-Control: private", sent.Header())
	}
}

func TestMiddlewareCopiesRequestFieldsBack(t *testing.T) {
	n := newNodes(t, nil)
	defer n.close()
	mux := http.NewServeMux()
	mux.HandleFunc("POST /items/{id}", func(_ http.ResponseWriter, r *http.Request) { r.RemoteAddr = r.FormValue("a") })
	r := httptest.NewRequest(http.MethodPost, "/items/1", strings.NewReader("a=b"))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	serveOnce(n, httptest.NewRecorder(), r, mux.ServeHTTP)
	if r.Pattern != "POST /items/{id}" || r.RemoteAddr != "b" ||
		r.FormValue("a") != "b" || r.PostFormValue("a") != "b" {
		t.Errorf("got pattern %q, address %q and forms %v, %v; want those that the handler saw",
			r.Pattern, r.RemoteAddr, r.Form, r.PostForm)
	}
}

// No server takes part here, as when an outer middleware has copied the request.
func TestMiddlewareRemovesUploadsWhenRequestEnds(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	files := func() int {
		synctest.Wait()
		entries, err := os.ReadDir(dir)
		if err != nil {
			t.Error(err)
		}
		return len(entries)
	}
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	file, _ := form.CreateFormFile("file", "name") // a bytes.Buffer never fails
	_, _ = io.WriteString(file, "content")
	_ = form.Close()
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		for _, panics := range []bool{false, true} {
			ctx, end := context.WithCancel(t.Context())
			r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/", bytes.NewReader(body.Bytes()))
			r.Header.Set("Content-Type", form.FormDataContentType())
			serveOnce(n, httptest.NewRecorder(), r, func(_ http.ResponseWriter, r *http.Request) {
				if err := r.ParseMultipartForm(0); err != nil {
					t.Error(err)
				}
				if panics {
					panic(http.ErrAbortHandler)
				}
			})
			during := files()
			if end(); during != 1 || files() != 0 {
				t.Errorf("panic = %t: got %d files during the request and %d after it, want 1 and 0",
					panics, during, files())
			}
		}
	})
}

// fileSender counts the calls that net/http could serve with sendfile.
type fileSender struct {
	*httptest.ResponseRecorder
	calls int
}

func (w *fileSender) ReadFrom(source io.Reader) (int64, error) {
	w.calls++
	return io.Copy(w.ResponseRecorder, source)
}

func TestWriterDelegatesReadFromOnlyForFiles(t *testing.T) {
	n := newNodes(t, nil)
	defer n.close()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte("content"), 0o600); err != nil {
		t.Fatal(err)
	}
	sent := &fileSender{ResponseRecorder: httptest.NewRecorder()}
	serveOnce(n, sent, httptest.NewRequest(http.MethodGet, "/", nil), func(w http.ResponseWriter, r *http.Request) {
		if _, err := io.Copy(w, iotest.ErrReader(io.ErrClosedPipe)); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("Copy() = %v, want the reader's error", err)
		}
		if err := From(r).Set("x", 1); err != nil {
			t.Errorf("Set() after a copy of no bytes = %v, want nil", err)
		}
		http.ServeFile(w, r, path)
	})
	if sent.calls != 1 || sent.Body.String() != "content" || len(sent.Result().Cookies()) != 1 {
		t.Errorf("got %d calls of ReadFrom, %v and %q; want 1, a cookie and the file",
			sent.calls, sent.Header(), sent.Body)
	}
}

func TestWriterSendsHeadersSetAfterRefusedHijack(t *testing.T) {
	n := newNodes(t, nil)
	defer n.close()
	sent := httptest.NewRecorder()
	serveOnce(n, sent, httptest.NewRequest(http.MethodGet, "/", nil), func(w http.ResponseWriter, _ *http.Request) {
		_, _, err := http.NewResponseController(w).Hijack()
		w.Header().Set("Refused", err.Error())
		w.WriteHeader(http.StatusNotImplemented)
	})
	if got := sent.Result().Header; got.Get("Refused") == "" {
		t.Errorf("got headers %v, want Refused", got)
	}
}
