package gorilla_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"

	"klatch"
	"klatch/session/gorilla"
)

// This is the handler from the gorilla/sessions README, with klatch as its store.
func Example() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		panic(err)
	}
	defer node.Close()

	store := gorilla.New(node.Sessions(), []byte("32 random bytes from a secret..."))
	handler := func(w http.ResponseWriter, r *http.Request) {
		session, err := store.Get(r, "session-name")
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		before := session.Values["foo"]
		session.Values["foo"] = "bar"
		if err := session.Save(r, w); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, before)
	}

	first := httptest.NewRecorder()
	handler(first, httptest.NewRequest(http.MethodGet, "/", nil))
	again, second := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
	again.AddCookie(first.Result().Cookies()[0])
	handler(second, again)
	fmt.Println(first.Body, second.Body)
	// Output: <nil> bar
}
