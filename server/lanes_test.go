package server_test

import (
	"context"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"testing"

	"klatch"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/server"
	"klatch/store"
	"klatch/store/memory"
)

// laneStore records the lane of each operation on client data.
type laneStore struct{ refusing }

var lanes struct {
	sync.Mutex
	used []monitor.Lane
}

func init() {
	store.Register("lanes", func(string) (store.Connector, error) { return laneStore{}, nil })
}

func (laneStore) Open(context.Context, store.OpenOptions) (store.Conn, error) {
	return laneStore{refusing{memory.New(memory.Options{})}}, nil
}

func noteLane(ctx context.Context, key proto.Key) {
	lanes.Lock()
	defer lanes.Unlock()
	if key.Kind.Class() == proto.ClientData {
		lanes.used = append(lanes.used, monitor.LaneOf(ctx))
	}
}

func (s laneStore) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	noteLane(ctx, key)
	return s.Store.Get(ctx, key)
}

func (s laneStore) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	noteLane(ctx, key)
	return s.Store.Put(ctx, key, value, opts)
}

func (s laneStore) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	noteLane(ctx, key)
	return s.Store.Delete(ctx, key, cas)
}

// A flood of ordinary requests must not shed deletes or lock releases.
func TestEssentialOperationsHaveTheirOwnLane(t *testing.T) {
	servers := server.New(server.Options{})
	open(t, klatch.Config{Store: "lanes:", Servers: servers})
	api := serve(t, servers.API(func(*http.Request) bool { return true }))
	check := func(name, reply string, want monitor.Lane) {
		t.Helper()
		lanes.Lock()
		defer lanes.Unlock()
		others := want == monitor.DefaultLane && slices.ContainsFunc(lanes.used, func(l monitor.Lane) bool {
			return l != want
		})
		if !slices.Contains(lanes.used, want) || others {
			t.Errorf("%s = %q in the lanes %v, want %d", name, reply, lanes.used, want)
		}
		lanes.used = nil
	}
	request := func(method, path, body string, want monitor.Lane, header ...string) string {
		t.Helper()
		_, reply := send(t, method, api+path, body, header...)
		check(method+" "+path, reply, want)
		return reply
	}
	field := func(name, reply string) string {
		t.Helper()
		match := regexp.MustCompile(`"` + name + `": ?"([^"]+)"`).FindStringSubmatch(reply)
		if match == nil {
			t.Fatalf("response = %s, want the field %s", reply, name)
		}
		return match[1]
	}

	request("PUT", "/v1/documents/d", "{}", monitor.DefaultLane)
	request("DELETE", "/v1/documents/d", "", monitor.ReleaseLane)
	session := "/v1/sessions/" + field("id", request("POST", "/v1/sessions", "{}", monitor.DefaultLane))
	token := field("token", request("POST", session+"/lock", "", monitor.DefaultLane))
	request("DELETE", session+"/lock", "", monitor.ReleaseLane, "Klatch-Lock", token)
	request("DELETE", session, "", monitor.LogoutLane)
}
