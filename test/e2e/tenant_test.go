//go:build e2e

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// as sends an API request with the given Host header and returns the response status.
func (n *node) as(host, method, path string) int {
	n.t.Helper()
	request, err := http.NewRequestWithContext(n.t.Context(), method, "http://"+n.API+path, strings.NewReader("{}"))
	if err != nil {
		n.t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	request.Host = host
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		n.t.Fatal(err)
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil {
		n.t.Fatal(err)
	}
	return response.StatusCode
}

// TestTenantAmongManyIsServedByAllNodes adds tenants to a cluster that already has 2,000. Every node must serve each
// new tenant, and none may serve a removed one.
func TestTenantAmongManyIsServedByAllNodes(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 3, "--host", "localhost")
	for batch := range 2 {
		var drafts []string
		for i := range 1000 {
			drafts = append(drafts, fmt.Sprintf(`{"name":"t%d-%d","hosts":["t%d-%d.example"]}`, batch, i, batch, i))
		}
		response, err := request(t.Context(), http.MethodPut, "http://"+all[batch].Admin+"/v1/tenants",
			`{"tenants":[`+strings.Join(drafts, ",")+`]}`)
		if err != nil || response.status != http.StatusOK {
			t.Fatalf("PUT /v1/tenants: %v, status %d; want 200", err, response.status)
		}
	}
	var took []time.Duration
	for i := range 15 {
		name, host := fmt.Sprintf("shop-%d", i), fmt.Sprintf("shop-%d.example", i)
		code, _, stderr := all[i%3].command("tenant", "add", name, "--host", host, "--set", "session.idle=5m")
		if code != 0 {
			t.Fatal(stderr)
		}
		added := time.Now()
		for _, n := range all {
			for n.as(host, http.MethodPost, "/v1/sessions") != http.StatusCreated {
				if time.Since(added) > maxWait {
					t.Fatalf("%s does not serve %s", n.Name, host)
				}
			}
		}
		took = append(took, time.Since(added))
	}
	slices.Sort(took)
	t.Logf("all nodes served a new tenant %v after the command had ended (median; the last %v)",
		took[len(took)/2], took[len(took)-1])

	all[2].Kill()
	all[2].Restart()
	all.waitHealthy()
	if status := all[2].as("shop-7.example", http.MethodPost, "/v1/sessions"); status != http.StatusCreated {
		t.Errorf("after a restart: %d", status)
	}
	if code, _, stderr := all[0].command("tenant", "set", "shop-7", "--unset", "session.idel"); code != 2 {
		t.Errorf("unsetting a setting that the tenant does not have: exit code %d, %s", code, stderr)
	}
	if code, _, stderr := all[0].command("tenant", "remove", "shop-7"); code != 0 {
		t.Fatal(stderr)
	}
	for _, n := range all {
		if status := n.as("shop-7.example", http.MethodPost, "/v1/sessions"); status != http.StatusMisdirectedRequest {
			t.Errorf("%s serves a removed tenant: %d", n.Name, status)
		}
	}
}
