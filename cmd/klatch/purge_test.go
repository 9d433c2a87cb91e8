package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestPurgeSaysWhatAPrefixCovers(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"epoch": "1", "acknowledged": ["n1"]}`)
	}))
	defer node.Close()
	const want = "covers /shop/te and /shop/te/*"
	out, err := run(t, "purge", "--prefix", "/shop/te", "--admin", node.Listener.Addr().String())
	if err != nil || !strings.Contains(out, want) {
		t.Errorf("printed %q, %v, want %q", out, err, want)
	}
}

func TestCommandsOnTenantDataSelectTheTenant(t *testing.T) {
	_, admin := openAdmin(t)
	if _, err := run(t, "tenant", "add", "shop", "--host", "shop.example", "--admin", admin); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"purge --all", "session list", "user logout ann"} {
		for tenant, exists := range map[string]bool{"shop": true, "blog": false} {
			_, err := run(t, append(strings.Fields(command), "--tenant", tenant, "--admin", admin)...)
			if (err == nil) != exists {
				t.Errorf("%s --tenant %s = %v, want success: %t", command, tenant, err, exists)
			}
		}
	}
}
