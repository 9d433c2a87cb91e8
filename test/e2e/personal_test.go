//go:build e2e

package e2e

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// TestProxyKeepsExpressResponsesPersonal compares what visitors get from two nodes with what they get from Express.
func TestProxyKeepsExpressResponsesPersonal(t *testing.T) {
	t.Parallel()
	invoice, origin := filepath.Join(t.TempDir(), "invoice.txt"), testkit.ReserveAddress(t)
	check(t, os.WriteFile(invoice, []byte("invoice of ann"), 0o600))
	express := startProgram(t, origin, []string{
		"NODE_PATH=" + filepath.Join(testcluster.Root(t), "clients/node/node_modules"),
		"PORT=" + testcluster.Port(origin), "INVOICE=" + invoice,
	}, "node", "testdata/invoices.cjs")
	all := startNodes(t, 2, "--origin", "http://"+origin)
	get := func(address, path, field string) (int, string) {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+address+path, nil)
		check(t, err)
		request.Host = "shop.example"
		name, value, _ := strings.Cut(field, ": ")
		request.Header.Set(name, value)
		response, err := http.DefaultClient.Do(request)
		check(t, err)
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		check(t, err)
		return response.StatusCode, string(body)
	}

	const ann, guest = "Cookie: user=ann", "Accept: */*"
	for _, path := range []string{"/invoice", "/account", "/logo"} {
		for _, visitor := range []string{ann, "Cache-Control: max-stale", "Cookie: user=bob", guest, ann} {
			_, want := get(origin, path, visitor)
			for _, n := range all {
				if _, got := get(n.Proxy, path, visitor); got != want {
					t.Errorf("%s with %q on %s = %q, want %q", path, visitor, n.Name, got, want)
				}
			}
		}
	}
	express.Kill()
	for _, n := range all {
		for path, want := range map[string]int{"/invoice": http.StatusBadGateway, "/logo": http.StatusOK} {
			if got, body := get(n.Proxy, path, guest); got != want {
				t.Errorf("%s without the origin on %s = %d %.40q, want %d", path, n.Name, got, body, want)
			}
		}
	}
}
