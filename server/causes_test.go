package server_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch"
	"klatch/internal/testkit"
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
	servers, redis := server.New(server.Options{}), testkit.ReserveAddress(t)
	node := open(t, klatch.Config{Store: "refusing:", Servers: servers, Settings: map[string]string{"redis.listen": redis}})
	api := serve(t, servers.API(func(*http.Request) bool { return true }))
	conn, err := net.DialTimeout("tcp", redis, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	defer refusal.Store(nil)
	replies := bufio.NewReader(conn)
	for _, c := range []struct {
		cause          error
		problem, reply string
	}{
		{store.ErrFull, "store-full", "-OOM command not allowed: "},
		{store.ErrNoSpace, "store-full", "-OOM command not allowed: "},
		{store.ErrOverQuota, "over-quota", "-OOM command not allowed when used memory > 'maxmemory'"},
		{store.ErrOverloaded, "overloaded", "-TRYAGAIN store overloaded"},
		{store.ErrUnavailable, "store-unavailable", "-TRYAGAIN store unavailable"},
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
		for _, command := range []string{"SET k v", "HSET h f v", "INCR n"} {
			_ = conn.SetDeadline(time.Now().Add(time.Minute))
			fmt.Fprintf(conn, "%s\r\n", command)
			if reply, err := replies.ReadString('\n'); !strings.HasPrefix(reply, c.reply) {
				t.Errorf("%v: %s = %q, %v, want %q", c.cause, command, reply, err, c.reply)
			}
		}
		if err := node.Documents().Put(t.Context(), "d", &klatch.Document{}); !errors.Is(err, c.cause) {
			t.Errorf("Put() = %v, want %v", err, c.cause)
		}
	}
}
