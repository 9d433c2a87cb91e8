package scs_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"

	"github.com/alexedwards/scs/v2"

	"klatch"
	klatchscs "klatch/session/scs"
)

// This is the program from the scs README, with klatch as its store.
func Example() {
	node, err := klatch.Open(klatch.Config{Store: "memory:"})
	if err != nil {
		panic(err)
	}
	defer node.Close()

	sessions := scs.New()
	sessions.Store = klatchscs.New(node.Sessions(), klatchscs.Options{})
	sessions.ErrorFunc = klatchscs.ErrorFunc

	mux := http.NewServeMux()
	mux.HandleFunc("/put", func(w http.ResponseWriter, r *http.Request) {
		sessions.Put(r.Context(), "message", "Hello from a session!")
	})
	mux.HandleFunc("/get", func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, sessions.GetString(r.Context(), "message"))
	})
	handler := sessions.LoadAndSave(mux)

	put := httptest.NewRecorder()
	handler.ServeHTTP(put, httptest.NewRequest(http.MethodGet, "/put", nil))
	get, w := httptest.NewRequest(http.MethodGet, "/get", nil), httptest.NewRecorder()
	get.AddCookie(put.Result().Cookies()[0])
	handler.ServeHTTP(w, get)
	fmt.Println(w.Body)
	// Output: Hello from a session!
}
