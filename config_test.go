package klatch_test

import (
	"bytes"
	"log/slog"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"klatch"
)

func TestOpenExplainsInvalidConfig(t *testing.T) {
	t.Chdir(t.TempDir())
	for want, config := range map[string]klatch.Config{
		"copy the file":   {Join: []string{"192.0.2.1:7946"}},
		"a-z":             {Name: "My Program"},
		"\n  Idle":        {Name: "My Program", Idle: 1}, // the error lists both invalid fields
		"Join \"bar:x\"":  {Join: []string{"bar:x"}},
		"session.max-byt": {Settings: map[string]string{"session.max-byt": "4MiB"}},
		"sqlite:":         {Store: "redis://localhost"},
		"store/couchbase": {Store: "couchbase://app:hunter2@db1,db2/shop"}, // the error names the missing import
	} {
		node, err := klatch.Open(config)
		if err == nil {
			t.Errorf("Open(%+v) succeeded, want an error", config)
			_ = node.Close()
		} else if !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Open() = %v, want an error with %q and no password", err, want)
		}
	}
}

func TestConfigAppliesSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	node := open(t, klatch.Config{Settings: map[string]string{"cookie.name": "shop"}})
	response, err := http.Get(counter(t, node))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if cookie := response.Header.Get("Set-Cookie"); !strings.HasPrefix(cookie, "shop=") {
		t.Errorf("Set-Cookie = %q, want the name shop", cookie)
	}
}

func TestConfigLoggerReceivesLogs(t *testing.T) {
	var text bytes.Buffer
	store := "sqlite:" + filepath.Join(t.TempDir(), "k.db")
	node, err := klatch.Open(klatch.Config{Store: store, Logger: slog.New(slog.NewTextHandler(&text, nil))})
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Close(); err != nil {
		t.Error(err)
	}
	if log := text.String(); !strings.Contains(log, `level=INFO msg="klatch: serving"`) ||
		!strings.Contains(log, "store=") {
		t.Errorf("want a serving line with the store in the log:\n%s", log)
	}
}
