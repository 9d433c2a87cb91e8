package server_test

import (
	"encoding/json"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"klatch"
	"klatch/internal/admin"
	"klatch/internal/testkit"
	"klatch/server"
	_ "klatch/store/sqlite"
)

func TestOverviewCoversGoProgramsWithoutModules(t *testing.T) {
	store := "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	servers := server.New(server.Options{})
	open(t, klatch.Config{Name: "program", Store: store, Gossip: "127.0.0.1:0"})
	open(t, klatch.Config{
		Name: "server", Store: store, Gossip: "127.0.0.1:0", Servers: servers,
		Settings: map[string]string{"admin": "127.0.0.1:0"},
	})
	defer http.DefaultClient.CloseIdleConnections()
	target := "http://" + servers.Address("admin") + "/v1/overview"
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, target, nil)
	if err != nil {
		t.Fatal(err)
	}
	testkit.WaitFor(t, time.Minute, "an overview with two ready nodes", func() bool {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		var got admin.Overview
		if err := json.NewDecoder(response.Body).Decode(&got); err != nil {
			t.Fatal(err)
		}
		return got.Ready == "All 2 nodes are ready."
	})
}
