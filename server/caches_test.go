package server_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"klatch"
	"klatch/internal/appcache"
	"klatch/internal/testkit"
	"klatch/server"
	_ "klatch/store/sqlite"
)

// cacheCall makes a check and then another call, to whose body it adds the epoch. It returns the last response.
func cacheCall(t *testing.T, api, call, fields string) (status int, body string) {
	t.Helper()
	api += "/v1/application-caches/"
	status, body = send(t, http.MethodPost, api+"check", `{"application":"shop"}`)
	var checked appcache.CheckReply
	if status != http.StatusOK || json.Unmarshal([]byte(body), &checked) != nil {
		return status, body
	}
	return send(t, http.MethodPost, api+call, fmt.Sprintf(
		`{"application":"shop","cache":"locks","source":%q,"epoch":%d,"since":%[2]d,%s}`,
		checked.Source, checked.Epoch, fields))
}

func TestMountedAPIServesTheCachesWithoutAListener(t *testing.T) {
	store := "sqlite:" + t.TempDir() + "/klatch.db"
	start := func(name string) (*klatch.Node, string) {
		servers := server.New(server.Options{})
		node := open(t, klatch.Config{Name: name, Store: store, Gossip: "127.0.0.1:0", Servers: servers})
		return node, serve(t, servers.API(func(*http.Request) bool { return true }))
	}
	key := appcache.Name{Application: "shop", Cache: "locks"}.KeyScope("report")
	add := func(api, id string, want appcache.WriteStatus) {
		t.Helper()
		fields := fmt.Sprintf(`"op":"add","id":%q,"items":[{"key":%q,"value":"MQ==","ttlMs":600000}]`, id, key)
		var status int
		var body string
		testkit.Eventually(t, time.Minute, func() error {
			if status, body = cacheCall(t, api, "put", fields); status == http.StatusServiceUnavailable {
				return errors.New(body)
			}
			return nil
		})
		if status != http.StatusOK || !strings.Contains(body, fmt.Sprintf("%q", want)) {
			t.Errorf("add %s = %d %s, want %s", id, status, body, want)
		}
	}

	first, firstAPI := start("n1")
	add(firstAPI, "a", appcache.Stored)
	_, secondAPI := start("n2")
	add(secondAPI, "b", appcache.Exists)
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	add(secondAPI, "c", appcache.Exists)
}
