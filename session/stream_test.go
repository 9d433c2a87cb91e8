package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"klatch/internal/sessionhttp"
)

func TestEventStreamEndsWithItsLogin(t *testing.T) {
	const events = "text/event-stream; charset=utf-8"
	readUser := func(_ http.ResponseWriter, s *Current) { s.User() }
	for name, test := range map[string]struct {
		contentType string
		handler     func(http.ResponseWriter, *Current)
		wantEnded   bool
	}{
		"events": {events, readUser, true},
		"late read": {events, func(w http.ResponseWriter, s *Current) {
			w.WriteHeader(http.StatusOK)
			s.User()
		}, true},
		"download":       {"text/csv", readUser, false},
		"unused session": {events, func(http.ResponseWriter, *Current) {}, false},
		"own watch":      {events, func(_ http.ResponseWriter, s *Current) { s.Watch(context.Background()) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				cookie := n.request(0, "", loginAnn)
				loggedOut, checked := make(chan struct{}), make(chan struct{})
				handler := func(w http.ResponseWriter, r *http.Request) {
					defer close(checked)
					w.Header().Set("Content-Type", test.contentType)
					test.handler(w, From(r))
					fmt.Fprint(w, "before")
					w.(http.Flusher).Flush()
					<-loggedOut
					if canceled := r.Context().Err() != nil; canceled != test.wantEnded {
						t.Errorf("the request is canceled: %t, want %t", canceled, test.wantEnded)
					}
					if _, err := fmt.Fprint(w, " after"); errors.Is(err, ErrGone) != test.wantEnded {
						t.Errorf("Write() = %v, want ErrGone: %t", err, test.wantEnded)
					}
				}
				wrap := middleware(n.all[0], sessionhttp.Policy{})
				server := httptest.NewTestServer(t, wrap(http.HandlerFunc(handler)))
				r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://example.com/", nil)
				r.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
				response, err := server.Client().Do(r)
				if err != nil {
					t.Fatal(err)
				}
				defer response.Body.Close()

				n.request(1, cookie, func(s *Current) error { return s.Logout(t.Context()) })
				synctest.Wait()
				close(loggedOut)
				<-checked
				if body, _ := io.ReadAll(response.Body); (string(body) == "before") != test.wantEnded {
					t.Errorf("got the body %q, want it to have ended: %t", body, test.wantEnded)
				}
			})
		})
	}
}
