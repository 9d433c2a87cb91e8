package node

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// Operators must be warned of low disk space before the store starts rejecting writes.
func TestNearlyFullDiskIsReported(t *testing.T) {
	config := valid()
	config.Store = "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	config.StoreMinFree = 1 << 60 // more than any disk has
	core, logs := observer.New(zap.WarnLevel)
	n, err := Start(t.Context(), config, NewServers(), "test", zap.New(core))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	deadline := time.Now().Add(30 * time.Second)
	for logs.FilterMessageSnippet("nearly full").Len() == 0 {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for the warning")
		}
		time.Sleep(time.Millisecond)
	}
	for path, want := range map[string]string{
		"/readyz": `"name":"disk-low"`, "/metrics": "klatch_store_disk_free_bytes ",
	} {
		response, err := http.Get("http://" + n.Address("admin") + path)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if body, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(body), want) {
			t.Errorf("%s: %s, %v; want %s", path, body, err, want)
		}
		if response.Header.Get("Klatch-Degraded") != "" {
			t.Errorf("%s: Klatch-Degraded is set, want it absent", path)
		}
	}
}
