package proxy

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/testkit"
)

const nginxWithGzip = `daemon off; master_process off; pid pid; events {}
http {
  access_log off; client_body_temp_path t; proxy_temp_path t; fastcgi_temp_path t; uwsgi_temp_path t; scgi_temp_path t;
  gzip on; default_type text/html; expires 1h;
  server { listen %s; location = /page { alias %s; } }
}`

// nginx does not compress the response to a request with Via.
func TestPageFromNginxIsCompressed(t *testing.T) {
	testkit.Integration(t)
	page := strings.Repeat("<p>Green tea, black tea and more.</p>\n", 3000)
	address := testkit.ReserveAddress(t)
	nginx := exec.CommandContext(t.Context(), testkit.Program(t, "nginx", "/usr/sbin"),
		"-p", t.TempDir(), "-e", "stderr", "-c", fileWith(t, fmt.Sprintf(nginxWithGzip, address, fileWith(t, page))))
	nginx.Stderr = t.Output()
	if err := nginx.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = nginx.Wait() })
	n := startNode(t, texts{"origin.url": "http://" + address}, zap.NewNop())
	get := func(headers ...string) reply {
		return n.send(t, "proxy", "localhost", http.MethodGet, "/page", "", headers...)
	}
	testkit.WaitFor(t, 30*time.Second, "the page", func() bool { return get().text == page })

	if got := get("Accept-Encoding: gzip"); got.status != http.StatusOK || len(got.text) > len(page)/10 {
		t.Errorf("got %d with %d bytes, want less than a tenth of %d", got.status, len(got.text), len(page))
	}
}
