package peers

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

func TestEachInstalledCacheAnswersAndRemovesItsFiles(t *testing.T) {
	testkit.Integration(t)
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=60")
		fmt.Fprint(w, "hello")
	}))
	defer origin.Close()
	for name := range recipes {
		t.Run(name, func(t *testing.T) {
			c, err := Start(t.Context(), name, strings.TrimPrefix(origin.URL, "http://"), 64<<20)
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
				t.Errorf("%s answered %q, %v", name, text, err)
			}
			// Usage reads /proc.
			if used, err := c.Usage(); runtime.GOOS == "linux" && (err != nil || used.Memory == 0) {
				t.Errorf("%s: %+v, %v", name, used, err)
			}
			if err := c.Stop(); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if _, err := os.Stat(c.dir); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s has left files: %v", name, err)
			}
		})
	}
	http.DefaultClient.CloseIdleConnections()
}

func TestACacheThatCannotStartSaysWhy(t *testing.T) {
	c := &Cache{dir: t.TempDir(), Addresses: []string{"127.0.0.1:1"}}
	command, err := recipes["nginx"].command(setting{Dir: c.dir, Origin: "no port", Port: 1})
	if errors.Is(err, ErrMissing) {
		testkit.Unavailable(t, err.Error())
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := c.run(t.Context(), "nginx", command); err == nil || !strings.Contains(err.Error(), "no port") && !strings.Contains(err.Error(), "invalid") {
		t.Errorf("%v", err)
	}
	if err := c.Stop(); err != nil {
		t.Error(err)
	}
}

func TestDiskIgnoresHolesInFiles(t *testing.T) {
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
	if used, err := diskOf(dir); err != nil || used > 1<<20 {
		t.Errorf("%d bytes, %v", used, err)
	}
}
