//go:build e2e && manual

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"klatch/internal/testkit/testcluster"
)

// TestRedisApplicationsCompared is a longer TestRedisApplicationsRunUnchanged. It then runs the applications against a
// healthy Redis, and prints a table of both.
func TestRedisApplicationsCompared(t *testing.T) {
	const lasts = 45 * time.Second
	onKlatch := checkRedisApps(t, lasts)
	onRedis := runRedisApps(t, testcluster.StartRedis(t).Address, lasts, func() {})

	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 1, ' ', tabwriter.Debug)
	fmt.Fprintln(w, "\tapplication\trequests\terrors\tlost\tlost of parallel\tof 20 at once\tback after log-out\t")
	for i, app := range redisApps {
		k, r := onKlatch[i], onRedis[i]
		fmt.Fprintf(w, "\t%s\t%d / %d\t%d / %d\t%d / %d\t%d / %d\t%d / %d\t%d / %d\t\n", app.name, k.requests,
			r.requests, len(k.failures), len(r.failures),
			k.lostAlone, r.lostAlone, k.lost, r.lost, k.kept, r.kept, k.returned, r.returned)
	}
	_ = w.Flush()
	t.Logf("klatch / Redis:\n%s", table.String())
}
