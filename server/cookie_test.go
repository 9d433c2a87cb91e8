package server_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch"
	"klatch/server"
	"klatch/session"
)

// Browsers keep partitioned cookies apart from the others, so the cookie that deletes one needs the attribute too.
func TestPartitionedCookieIsSetAndDeleted(t *testing.T) {
	servers := server.New(server.Options{})
	n := open(t, klatch.Config{Store: "memory:", Servers: servers, Cookie: klatch.Cookie{Partitioned: true}})
	application := n.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var err error
		if r.Method == http.MethodDelete {
			err = session.From(r).Logout(r.Context())
		} else {
			err = session.From(r).Login(r.Context(), "ann")
		}
		if err != nil {
			t.Error(err)
		}
	}))
	api := servers.API(func(*http.Request) bool { return true })
	for header, handler := range map[string]http.Handler{"Set-Cookie": application, "Klatch-Set-Cookie": api} {
		var value string
		for _, request := range []string{"POST /v1/sessions", "POST /v1/session/rotate", "DELETE /v1/session"} {
			method, path, _ := strings.Cut(request, " ")
			r := httptest.NewRequest(method, "http://localhost"+path, strings.NewReader("{}"))
			r.Header.Set("Cookie", "klatch="+value)
			r.Header.Set("Klatch-Session", value)
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, r)
			got, err := http.ParseSetCookie(w.Header().Get(header))
			if err != nil || !got.Partitioned || !got.Secure || (got.MaxAge < 0) != (method == http.MethodDelete) {
				t.Fatalf("%s: %s = %v (status %d), want Partitioned and Secure", request, header, got, w.Code)
			}
			value = got.Value
		}
	}
}
