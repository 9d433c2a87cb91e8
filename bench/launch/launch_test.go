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

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestStartServesAndCleansUp(t *testing.T) {
	testkit.Integration(t)
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=60")
		fmt.Fprint(w, "hello")
	}))
	defer origin.Close()
	for _, name := range []string{"nginx", "varnish", "trafficserver"} {
		t.Run(name, func(t *testing.T) {
			require(t, name)
			dir, err := loadgen.Run(t.Context(), t.Logf, func(r *loadgen.Runner, dir *string) {
				g := Start(r, Spec{Name: name, Origin: origin.Listener.Addr().String(), Bytes: 64 << 20})
				*dir = g.dir
				response, err := r.Client.Get("http://" + g.Addresses[0] + "/")
				r.Check(err)
				defer response.Body.Close()
				if text, err := io.ReadAll(response.Body); err != nil || string(text) != "hello" {
					t.Errorf("GET = %q, %v, want hello", text, err)
				}
				if runtime.GOOS == "linux" && g.Usage().Memory == 0 { // Usage reads /proc
					t.Error("Usage() reports no memory")
				}
			})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("Stat of the directory after the cleanup = %v, want ErrNotExist", err)
			}
		})
	}
}

// require ends the test unless a server is installed.
func require(t *testing.T, name string) {
	t.Helper()
	if _, err := Find(name); err != nil {
		testkit.Unavailable(t, err.Error())
	}
}

func TestStartErrorIncludesLog(t *testing.T) {
	require(t, "nginx")
	_, err := loadgen.Run(t.Context(), t.Logf, func(r *loadgen.Runner, _ *any) {
		Start(r, Spec{Name: "nginx", Origin: "no port"})
	})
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
