package api

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gorilla/websocket"

	"klatch/internal/access"
	"klatch/internal/budget"
	"klatch/internal/testkit/sockettest"
)

type message = sockettest.Message

// socketTransport sends each request on a new WebSocket, which has the rig's current budget.
type socketTransport struct{ *rig }

func (r socketTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(request.Body)
	if err != nil {
		return nil, err
	}
	headers := map[string]string{}
	for name := range request.Header {
		headers[name] = request.Header.Get(name)
	}
	delete(headers, "Klatch-Client") // no message is bare
	s := sockettest.Open(r.t, r.server, nil)
	defer s.Close()
	s.Send(message{ID: 1, Method: request.Method, Path: request.URL.RequestURI(), Headers: headers, Body: string(body)})
	got, err := s.Next()
	if err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	for name, value := range got.Headers {
		w.Header().Set(name, value)
	}
	w.WriteHeader(got.Status)
	w.Body.WriteString(got.Body)
	return w.Result(), nil
}

// useSocket makes the rig send its requests as messages.
func (r *rig) useSocket() { r.client = &http.Client{Transport: socketTransport{r}} }

// onBothTransports runs test on a large rig in virtual time, with HTTP and with a WebSocket.
func onBothTransports(t *testing.T, test func(*testing.T, *rig)) {
	for name, prepare := range map[string]func(*rig){"HTTP": func(*rig) {}, "WebSocket": (*rig).useSocket} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newLargeRig(t)
				prepare(r)
				test(t, r)
			})
		})
	}
}

func TestMessagesReachOnlyTheRoutesOfApplications(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		plain, r := newRig(t), newRig(t)
		r.useSocket()
		names := strings.NewReplacer("{id}", "a", "{name}", "a", "{receipt}", "a")
		for route := range Scopes(nil) {
			method, path, _ := strings.Cut(names.Replace(route), " ")
			got := r.do(method, path, "{}")
			if _, isAdmin := adminRoutes()[route]; isAdmin || path == "/v1/events" || path == "/v1/socket" {
				if got.body["type"] != "urn:klatch:error:not-found" && got.status != http.StatusMethodNotAllowed {
					t.Errorf("%s = %d %s, want no such route", route, got.status, got.text)
				}
				continue
			}
			if want := plain.do(method, path, "{}"); got.status != want.status || len(got.body) != len(want.body) {
				t.Errorf("%s = %d %s, want %d %s", route, got.status, got.text, want.status, want.text)
			}
		}
	})
}

func TestMessagesHaveTheIdentityOfTheUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		guard, tokens := callers(t, "read", "admin", "metrics")
		r.api.Service.Guard = guard
		for _, c := range []struct {
			header http.Header
			want   int
		}{
			{nil, http.StatusUnauthorized},
			{http.Header{"Authorization": {tokens["metrics"]}}, http.StatusForbidden},
			{http.Header{"Authorization": {tokens["admin"]}, "Origin": {r.server.URL}}, http.StatusForbidden},
			{http.Header{"Authorization": {tokens["admin"]}, memberHeader: {"2"}}, http.StatusMisdirectedRequest},
		} {
			transport := r.server.Client().Transport.(*http.Transport)
			if _, got := sockettest.Dial(t, transport, r.server.URL, c.header); got != c.want {
				t.Errorf("an upgrade with %v got %d, want %d", c.header, got, c.want)
			}
		}
		r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodGet, "/v1/socket", "",
			"Authorization: "+tokens["read"], "Sec-WebSocket-Protocol: klatch.v1") // a proxy has dropped the upgrade

		s := sockettest.Open(t, r.server, http.Header{"Authorization": {tokens["read"]}, "Host": {"shop.example"}})
		read := message{ID: 1, Method: http.MethodGet, Path: "/v1/members"}
		if got := s.Do(http.StatusOK, read); !strings.Contains(got.Body, `"host":"shop.example"`) {
			t.Errorf("got %s, want the host of the upgrade", got.Body)
		}
		s.Do(http.StatusBadRequest, message{ID: 1, Method: http.MethodGet, Path: "http://other.example/v1/members"})
		write := message{ID: 1, Method: http.MethodPut, Path: "/v1/documents/a"}
		s.Do(http.StatusForbidden, write)
		for _, name := range []string{"authorization", "Host", tenantHeader, "X-Forwarded-For", "X-Forwarded-Proto"} {
			write.Headers = map[string]string{name: tokens["admin"]}
			s.Do(http.StatusBadRequest, write)
		}

		probing := sockettest.Open(t, r.server, http.Header{"Authorization": {tokens["read"]}})
		if err := guard.SetTokens(access.Tokens{}); err != nil {
			t.Fatal(err)
		}
		s.Do(http.StatusUnauthorized, read)
		s.WantClosed(websocket.CloseGoingAway)
		probing.Do(http.StatusOK, message{ID: 1, Method: http.MethodGet, Path: "/readyz"})
		probing.WantClosed(websocket.CloseGoingAway)
	})
}

func TestEndlessMessageHoldsNoMemoryBeyondTheLargestBody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.api.Buffers = budget.New(1 << 30)
		s := sockettest.Open(t, r.server, nil)
		w, err := s.NextWriter(websocket.BinaryMessage)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = io.WriteString(w, `{"id":1,"method":"PUT","path":"/v1/documents/a"}`+"\n"+strings.Repeat("x", 8<<20))
		synctest.Wait()
		if used, _ := r.api.Buffers.Stats(); used > budget.Tiny {
			t.Errorf("%d bytes are reserved, want only those of the head", used)
		}
		_ = w.Close()
		s.Want(1, http.StatusRequestEntityTooLarge)
	})
}

func TestLargeMessageWithoutMemoryHoldsUpNoOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLargeRig(t)
		release := r.exhaust()
		s := sockettest.Open(t, r.server, nil)
		put := func(size int) message {
			return message{ID: 1, Method: http.MethodPut, Path: "/v1/documents/a", Body: strings.Repeat("x", size)}
		}
		began := time.Now()
		s.Send(put(200 << 10))
		s.Do(http.StatusOK, message{ID: 2, Method: http.MethodGet, Path: "/readyz"})
		if took := time.Since(began); took != 0 {
			t.Errorf("the next request took %s, want no wait", took)
		}
		s.Want(1, http.StatusServiceUnavailable)
		s.Do(http.StatusRequestEntityTooLarge, put(1<<20+1))
		s.Do(http.StatusCreated, put(50<<10))
		release()
		s.Do(http.StatusOK, put(200<<10))
	})
}

// A message either closes the socket as malformed, or gets at most one response and leaves the socket usable. With a
// token for reading, it never writes.
func FuzzSocketMessage(f *testing.F) {
	f.Add(`{"id":1,"cancel":true}`)
	f.Add(strings.Repeat("x", 200<<10)) // the client is still sending when the node refuses it
	f.Add(`{"id":1,"method":"GET","path":"/v1/../%6detrics?a=%","headers":{"if-match":"\r\n"}}`)
	for route := range Scopes(nil) {
		method, path, _ := strings.Cut(route, " ")
		f.Add(`{"id":1,"method":"` + method + `","path":"` + path + `","headers":{"Klatch-Session":"a"}}` + "\n{}")
	}
	f.Fuzz(func(t *testing.T, text string) {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			guard, tokens := callers(t, "read")
			r.api.Service.Guard = guard
			s := sockettest.Open(t, r.server, http.Header{"Authorization": {tokens["read"]}})
			const probe = 918273645
			var sender sync.WaitGroup
			defer sender.Wait()
			sender.Go(func() {
				s.SendRaw(text)
				time.Sleep(time.Minute)
				s.Send(message{ID: probe, Method: http.MethodGet, Path: "/readyz"})
			})
			got, err := s.Next()
			if websocket.IsCloseError(err, websocket.ClosePolicyViolation) || got.ID == probe {
				return
			}
			wrote := got.Status == http.StatusCreated || got.Status == http.StatusNoContent
			if err != nil || wrote || got.Status == 0 || strings.Contains(got.Body, "error:outcome-unknown") {
				t.Fatalf("got %d %s, %v, want a response without a write or a panic", got.Status, got.Body, err)
			}
			s.Want(probe, http.StatusOK)
		})
	})
}
