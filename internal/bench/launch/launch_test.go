package launch

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"klatch/internal/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestStartServesAndStopCleansUp(t *testing.T) {
	testkit.Integration(t)
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=60")
		fmt.Fprint(w, "hello")
	}))
	defer origin.Close()
	for _, name := range []string{"nginx", "varnish", "trafficserver"} {
		t.Run(name, func(t *testing.T) {
			c, err := Start(t.Context(), Spec{Name: name, Origin: origin.Listener.Addr().String(), Bytes: 64 << 20})
			if errors.Is(err, ErrMissing) {
				testkit.Unavailable(t, err.Error())
			}
			if err != nil {
				t.Fatal(err)
			}
			response, err := http.Get("http://" + c.Addresses[0] + "/")
			if err != nil {
				t.Fatal(err)
			}
			text, err := io.ReadAll(response.Body)
			response.Body.Close()
			if err != nil || string(text) != "hello" {
				t.Errorf("GET = %q, %v, want hello", text, err)
			}
			// Usage reads /proc.
			if used, err := c.Usage(); runtime.GOOS == "linux" && (err != nil || used.Memory == 0) {
				t.Errorf("Usage() = %+v, %v, want some memory", used, err)
			}
			if err := c.Stop(); err != nil {
				t.Errorf("Stop() = %v", err)
			}
			if _, err := os.Stat(c.dir); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("Stat of the directory after Stop = %v, want ErrNotExist", err)
			}
		})
	}
	http.DefaultClient.CloseIdleConnections()
}

func TestStartErrorIncludesLog(t *testing.T) {
	_, err := Start(t.Context(), Spec{Name: "nginx", Origin: "no port"})
	if errors.Is(err, ErrMissing) {
		testkit.Unavailable(t, err.Error())
	}
	if err == nil || !strings.Contains(err.Error(), "no port") && !strings.Contains(err.Error(), "invalid") {
		t.Errorf("Start() = %v, want nginx's complaint about the origin", err)
	}
}

func TestDiskUsageIgnoresHoles(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "full"), make([]byte, 8192), 0o600); err != nil {
		t.Fatal(err)
	}
	sparse, err := os.Create(filepath.Join(dir, "sparse"))
	if err == nil {
		err = errors.Join(sparse.Truncate(1<<30), sparse.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	if used, err := diskUsage(dir); err != nil || used > 1<<20 {
		t.Errorf("diskUsage() = %d, %v, want at most 1 MiB", used, err)
	}
}
