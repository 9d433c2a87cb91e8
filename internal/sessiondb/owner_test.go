package sessiondb

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"klatch/internal/testkit/fake"
)

// Once a session's owner has stopped, the cookie must route to the node that adopted it.
func TestMiddlewareAdoptsSessionOfStoppedOwner(t *testing.T) {
	gone := false
	n := newNodes(t, func(o *Options) {
		o.Sticky = true
		o.Serving = func(node string) bool { return node != "n1" || !gone }
	})
	t.Cleanup(n.close)
	middleware := n.all[1].Middleware(MiddlewareOptions{})
	server := httptest.NewServer(middleware(http.HandlerFunc(readSession)))
	t.Cleanup(server.Close)
	owned := n.create(0, map[string]string{"x": "0"})
	read := func(cookie string) (set []*http.Cookie) {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, server.URL, nil)
		if err != nil {
			t.Fatal(err)
		}
		request.AddCookie(&http.Cookie{Name: "klatch", Value: cookie})
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return response.Cookies()
	}
	if set := read(owned.Token().Cookie()); len(set) != 0 {
		t.Errorf("a misrouted request set cookies %v, want none", set)
	}
	gone = true
	set := read(owned.Token().Cookie())
	if len(set) != 1 {
		t.Fatalf("got cookies %v, want one", set)
	}
	want := Token{Secret: owned.secret, Version: owned.Version(), Route: "n2"}
	if token, _ := ParseToken(set[0].Value); token != want {
		t.Errorf("the cookie is %v, want %v", token, want)
	}
	writes := n.store.Succeeded(fake.Put)
	if set := read(set[0].Value); len(set) != 0 || n.store.Succeeded(fake.Put) != writes {
		t.Errorf("the next request set cookies %v and made %d writes, want none", set,
			n.store.Succeeded(fake.Put)-writes)
	}
}
