package server_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"klatch"
	"klatch/proto"
	"klatch/server"
	"klatch/store"
	"klatch/store/memory"
)

// refusing is a store that fails the writes of clients with the error in refusal. It is its own connector.
type refusing struct{ *memory.Store }

var refusal atomic.Pointer[error]

func init() {
	store.Register("refusing", func(string) (store.Connector, error) { return refusing{}, nil })
}

func (refusing) String() string { return "refusing:" }
func (refusing) Dir() string    { return "" }

func (refusing) Open(context.Context, store.OpenOptions) (store.Conn, error) {
	return refusing{memory.New(memory.Options{})}, nil
}

func (r refusing) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if err := refusal.Load(); err != nil && key.Kind.Class() == proto.ClientData {
		return 0, *err
	}
	return r.Store.Put(ctx, key, value, opts)
}

func TestEveryListenerNamesTheCause(t *testing.T) {
	servers := server.New(server.Options{})
	node := open(t, klatch.Config{Store: "refusing:", Servers: servers})
	api := serve(t, servers.API(func(*http.Request) bool { return true }))
	defer refusal.Store(nil)
	for _, c := range []struct {
		cause   error
		problem string
	}{
		{store.ErrFull, "store-full"},
		{store.ErrNoSpace, "store-full"},
		{store.ErrPartial, "store-partial"},
		{store.ErrOverQuota, "over-quota"},
		{store.ErrOverloaded, "overloaded"},
		{store.ErrUnavailable, "store-unavailable"},
	} {
		injected := c.cause
		if !errors.Is(injected, store.ErrUnavailable) {
			injected = &store.RefusedError{Reason: "test", Cause: c.cause}
		}
		refusal.Store(&injected)
		for path, method := range map[string]string{"/v1/sessions": "POST", "/v1/documents/d": "PUT"} {
			status, text := send(t, method, api+path, "{}", "Content-Type", "application/json")
			if status != http.StatusServiceUnavailable || !strings.Contains(text, "urn:klatch:error:"+c.problem) {
				t.Errorf("%v: %s %s = %d %s, want 503 %s", c.cause, method, path, status, text, c.problem)
			}
		}
		if err := node.Documents().Put(t.Context(), "d", &klatch.Document{}); !errors.Is(err, c.cause) {
			t.Errorf("Put() = %v, want %v", err, c.cause)
		}
	}
}
