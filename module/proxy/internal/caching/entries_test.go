package caching

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"testing/synctest"
)

func TestEntriesReportsVariantsAndTiers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Vary", "Accept-Language, X-Key")
			cacheable("tea")(w, r)
		}, onDisk(t.TempDir(), "store"))
		page := httptest.NewRequest(http.MethodGet, "http://example.com/tea", nil)
		tenant := p.siteOf(page).Tenant
		expect := func(want ...string) {
			t.Helper()
			var got []string
			for _, c := range p.Explain(page, p.siteOf(page)).Entries {
				got = append(got, fmt.Sprintf("%s memory=%t disk=%t", c.Variant, c.Memory, c.Disk))
			}
			if !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		hit := func(fields ...string) {
			for hits := p.counters.of(tenant).Hits.Load(); p.counters.of(tenant).Hits.Load() == hits; {
				send(p, http.MethodGet, "/tea", fields...)
			}
			written(t, p)
		}
		expect()
		hit()
		hit("Accept-Language: de", "X-Key: secret") // variants with credentials are not written to disk
		expect("Accept-Language: de; X-Key: (hidden) memory=true disk=false",
			"without Accept-Language, X-Key memory=true disk=true")

		p.cache.memory.entries.InvalidateAll()
		expect("without Accept-Language, X-Key memory=false disk=true")

		hit()
		if _, err := p.opts.Purges.Purge(t.Context(), tenant, ""); err != nil {
			t.Fatal(err)
		}
		expect()
	})
}
