package cache

import (
	"bytes"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"klatch/bench/internal/report"
	"klatch/internal/loadgen"
	"klatch/internal/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCatalogMeanSize(t *testing.T) {
	means := map[string]float64{"best-effort": 13 * kib, "html": 8 * kib, "image": 16 * kib, "download": 2 * mib}
	for w, want := range means {
		objects := catalog(w, int64(want)*20_000, 1)
		mean, least := 0.0, int64(math.MaxInt64)
		for _, o := range objects {
			mean += float64(o.size) / float64(len(objects))
			least = min(least, o.size)
		}
		if math.Abs(mean/want-1) > 0.05 {
			t.Errorf("%s: mean %.0f, want %.0f", w, mean, want)
		}
		if w == "download" && least < mib {
			t.Errorf("smallest download = %d bytes, want at least 1 MiB", least)
		}
	}
}

func TestCatalogIsDeterministic(t *testing.T) {
	one, again, other := catalog("mixed", mib, 7), catalog("mixed", mib, 7), catalog("mixed", mib, 8)
	if !reflect.DeepEqual(one, again) || reflect.DeepEqual(one, other) {
		t.Error("catalogs must be equal for the same seed, and differ otherwise")
	}
}

func TestZipfPopularity(t *testing.T) {
	const draws = 200_000
	random, shares := rand.New(rand.NewPCG(1, 1)), zipf(1000, 0.9)
	seen := make([]float64, 1000)
	for range draws {
		seen[shares.draw(random)]++
	}
	if ratio, want := seen[0]/seen[9], math.Pow(10, 0.9); math.Abs(ratio/want-1) > 0.1 {
		t.Errorf("the first is requested %.1f times as often as the tenth, want %.1f", ratio, want)
	}
}

// The proxy in this test stores nothing, so it must have no hits.
func TestTrialMeasuresEachPhase(t *testing.T) {
	o := newOrigin(catalog("html", mib, 1))
	server := httptest.NewServer(o)
	defer server.Close()
	behind := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Listener.Addr().String()})
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	behind.Transport = transport
	proxy := httptest.NewServer(behind)
	defer proxy.Close()

	options := validOptions()
	result, err := loadgen.Run(t.Context(), t.Logf, func(r *loadgen.Runner, result *Result) {
		trial := &trial{Runner: r, Options: &options, result: result, origin: o}
		trial.address = proxy.Listener.Addr().String()
		for _, phase := range []string{fill, steady, rising} {
			// A phase ends on time even if no client has been scheduled yet, so repeat an empty one.
			earlier := result.Rows
			testkit.WaitFor(t, time.Minute, "a request in the phase "+phase, func() bool {
				result.Rows = earlier
				trial.measure(phase)
				return result.Rows[len(earlier)].Requests > 0
			})
		}
	})
	if err != nil || len(result.Rows) != 3 {
		t.Fatalf("got %d rows, %v, want 3", len(result.Rows), err)
	}
	for _, row := range result.Rows {
		if row.Errors > 0 || row.Requests == 0 || row.DocumentHits != 0 || row.ByteHits != 0 {
			t.Errorf("got %+v, want requests without errors or hits", row)
		}
	}
	if got, want := result.Rows[0].Requests, int64(len(o.objects)); got != want {
		t.Errorf("fill sent %d requests, want %d", got, want)
	}
}

func TestVerifyDetectsWrongResponse(t *testing.T) {
	want := newOrigin([]object{{size: 3 * mib}}).body(0)
	corrupt := bytes.Clone(want)
	corrupt[2*mib]++
	for name, c := range map[string]struct {
		status int
		body   []byte
		ok     bool
	}{
		"intact":     {http.StatusOK, want, true},
		"status":     {http.StatusTeapot, want, false},
		"wrong byte": {http.StatusOK, corrupt, false},
		"too short":  {http.StatusOK, want[:mib], false},
		"too long":   {http.StatusOK, append(bytes.Clone(want), 0), false},
	} {
		response := &http.Response{StatusCode: c.status, Body: io.NopCloser(bytes.NewReader(c.body))}
		got, err := verify(response, want, make([]byte, 64*kib))
		if (err == nil) != c.ok || c.ok && got != len(want) {
			t.Errorf("%s: verify() = %d, %v, want success = %t", name, got, err, c.ok)
		}
	}
}

func validOptions() Options {
	return Options{Clients: 2, Capacity: 8, Steady: 50 * time.Millisecond, Rising: 50 * time.Millisecond, Exponent: 0.9}
}

func TestRunRejectsInvalidOptions(t *testing.T) {
	for name, change := range map[string]func(*Options){
		"workload": func(o *Options) { o.Workloads = []string{"pages"} },
		"cache":    func(o *Options) { o.Caches = []string{"squid"} },
		"clients":  func(o *Options) { o.Clients = maxClients + 1 },
		"exponent": func(o *Options) { o.Exponent = -1 },
	} {
		o := validOptions()
		change(&o)
		if _, err := loadgen.Run(t.Context(), t.Logf, o.Measure); !errors.Is(err, loadgen.ErrOptions) {
			t.Errorf("%s: Run() = %v, want ErrOptions", name, err)
		}
	}
}

func TestResultReport(t *testing.T) {
	row := func(cache string, requests int64) Row {
		return Row{Cache: cache, Workload: "html", Phase: steady, Seconds: 2, Requests: requests, DocumentHits: 0.75}
	}
	r := Result{Seed: 3, Missing: []string{"no varnishd"}}
	r.Rows = []Row{row("klatch", 1000), row("nginx", 2000), row(noCache, 9000)}
	var out bytes.Buffer
	failed, err := report.Run(report.Output{Format: "text"}, &out, func() (Result, error) { return r, nil })
	if failed || err != nil {
		t.Fatalf("report.Run() = %t, %v, want false, nil", failed, err)
	}
	for _, part := range []string{"0.50 for html (nginx)", "500", "75.0", "no varnishd", "seed is 3"} {
		if !strings.Contains(out.String(), part) {
			t.Errorf("output lacks %q:\n%s", part, out.String())
		}
	}
	r.Rows[1].Errors, r.Rows[1].Sample = 1, "418"
	if !r.Report().Failed || !(Result{}).Report().Failed {
		t.Error("Failed = false for a report without rows or with errors, want true")
	}
}
