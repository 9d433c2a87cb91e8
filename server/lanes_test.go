package server_test

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"klatch"
	"klatch/internal/storage/monitor"
	"klatch/internal/testkit"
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

// A flood of ordinary requests must not shed deletes, lock releases, or the sessions of Redis clients.
func TestEssentialOperationsHaveTheirOwnLane(t *testing.T) {
	servers, address := server.New(server.Options{}), testkit.ReserveAddress(t)
	open(t, klatch.Config{Store: "lanes:", Servers: servers, Settings: map[string]string{"redis.listen": address}})
	api := serve(t, servers.API(func(*http.Request) bool { return true }))
	conn, err := net.DialTimeout("tcp", address, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	replies := bufio.NewReader(conn)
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
	command := func(text string, want monitor.Lane) {
		t.Helper()
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprintf(conn, "%s\r\n", text)
		reply, _ := replies.ReadString('\n') // a failure shows in the lanes
		check(text, reply, want)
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

	command("GET cache", monitor.DefaultLane)
	command("SET cache v", monitor.DefaultLane)
	command("DEL cache", monitor.ReleaseLane)
	command("GET PHPREDIS_SESSION:a", monitor.SessionLane)
	command("SET PHPREDIS_SESSION:a v", monitor.SessionLane)
	command("DEL PHPREDIS_SESSION:a", monitor.SessionLane)
	request("PUT", "/v1/documents/d", "{}", monitor.DefaultLane)
	request("DELETE", "/v1/documents/d", "", monitor.ReleaseLane)
	session := "/v1/sessions/" + field("id", request("POST", "/v1/sessions", "{}", monitor.DefaultLane))
	token := field("token", request("POST", session+"/lease", "", monitor.DefaultLane))
	request("DELETE", session+"/lease", "", monitor.ReleaseLane, "Klatch-Lease", token)
	request("DELETE", session, "", monitor.ReleaseLane)
}
