package main

import (
	"crypto/sha256"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestGenerateNodeSecretsHashesEachToken(t *testing.T) {
	files, err := generateNodeSecrets()
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"admin_token", "api_tokens", "app_token", "cluster_secret", "metrics_token"}
	if got := slices.Sorted(maps.Keys(files)); !slices.Equal(got, want) {
		t.Errorf("files = %v, want %v", got, want)
	}
	for name, scope := range map[string]string{"admin": "admin", "app": "write", "metrics": "metrics"} {
		hash := sha256.Sum256([]byte(files[name+"_token"]))
		wantWords(t, files[apiTokensName], fmt.Sprintf("%s %x %s", name, hash, scope))
	}
}

func TestCreateSecretSucceedsOnlyIfTheSecretExists(t *testing.T) {
	for _, c := range []struct {
		status     int
		body, want string
	}{
		{201, `{}`, "true <nil>"},
		{409, `{"reason": "AlreadyExists"}`, "false <nil>"},
		{409, `{"reason": "Conflict", "message": "try again"}`, "false 409 Conflict: try again"},
		{403, `{"reason": "Forbidden", "message": "no role"}`, "false 403 Forbidden: no role"},
		{502, `<html>`, "false 502 Bad Gateway"},
	} {
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			got := strings.Join([]string{r.Method, r.URL.Path, r.Header.Get("Authorization")}, " ")
			if want := "POST /api/v1/namespaces/shop/secrets Bearer abc"; got != want {
				t.Errorf("request = %s, want %s", got, want)
			}
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}))
		t.Cleanup(server.Close)
		dir := t.TempDir()
		ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
		for name, text := range map[string]string{"ca.crt": string(ca), "namespace": "shop", "token": "abc"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		api, err := newKubernetesAPI(server.Listener.Addr().String(), dir)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(api.createSecret(t.Context(), "klatch", nil)); got != c.want {
			t.Errorf("createSecret after %d %s = %s, want %s", c.status, c.body, got, c.want)
		}
	}
}
