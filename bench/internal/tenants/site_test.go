package tenants

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"

	"klatch/internal/loadgen"
	"klatch/internal/platform"
)

// discard is a ResponseWriter that drops the response.
type discard struct{ header http.Header }

func (d discard) Header() http.Header         { return d.header }
func (d discard) Write(p []byte) (int, error) { return len(p), nil }
func (d discard) WriteHeader(int)             {}

// withSite calls use with a site that has the given number of tenants.
func withSite(b *testing.B, tenants int, use func(*site)) {
	_, err := loadgen.Run(b.Context(), b.Logf, func(r *loadgen.Runner, _ *any) {
		s := startSite(r, memory, nil)
		s.populate(tenants, sessionsPerSite)
		use(s)
	})
	if err != nil {
		b.Fatal(err)
	}
}

// serve sends random requests to handler. It also reports CPU time, which is stable on a busy machine.
func serve(b *testing.B, handler http.Handler, requests ...*http.Request) {
	b.ReportAllocs()
	start := platform.CPUTime()
	for b.Loop() {
		handler.ServeHTTP(discard{http.Header{}}, requests[rand.N(len(requests))])
	}
	b.ReportMetric(float64(platform.CPUTime()-start)/float64(b.N), "cpu-ns/op")
}

// BenchmarkRequest measures a request without the network.
func BenchmarkRequest(b *testing.B) {
	for _, tenants := range []int{0, 1, 10_000} {
		b.Run(fmt.Sprint("tenants=", tenants), func(b *testing.B) {
			withSite(b, tenants, func(s *site) {
				for _, handlers := range []int{0, 100} {
					b.Run(fmt.Sprint("handlers=", handlers), func(b *testing.B) {
						requests := make([]*http.Request, len(s.visits))
						for i, v := range s.visits {
							url := "http://" + v.Host + pathOf(rand.N(max(handlers, 1)))
							requests[i], _ = http.NewRequest(http.MethodGet, url, nil)
							requests[i].Header = v.Header
						}
						serve(b, s.Middleware(pages(handlers)), requests...)
					})
				}
			})
		})
	}
}

// BenchmarkRefusal measures the rejection of a request over a tenant's rate limit, without the network.
func BenchmarkRefusal(b *testing.B) {
	withSite(b, 1, func(s *site) {
		s.put(tenant{"noisy", []string{noisyHost}, map[string]string{"limits.rate": "0.001"}})
		request, _ := http.NewRequest(http.MethodGet, "http://"+noisyHost+"/", nil)
		serve(b, s.Middleware(pages(0)), request)
	})
}
