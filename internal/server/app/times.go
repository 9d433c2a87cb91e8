package app

import (
	"context"
	"net/http"
	"time"
)

// times records when a request arrived (came) and when its handler started, with the session loaded (began).
type times struct{ came, began time.Time }

type timesKey struct{}

// timed records the arrival time. It must be the outermost handler.
func timed(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), timesKey{}, &times{came: time.Now()})))
	})
}

// begun records when the session finished loading. It must run inside the session middleware.
func begun(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		timesOf(r).began = time.Now()
		next.ServeHTTP(w, r)
	})
}

func timesOf(r *http.Request) *times { return r.Context().Value(timesKey{}).(*times) }
