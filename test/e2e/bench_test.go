//go:build e2e

package e2e

import (
	"encoding/json"
	"testing"
)

// klatch bench cache and klatch bench proxy start their own servers. Both must succeed and print a complete report.
// The test is not parallel, because they use all the CPU time.
func TestBenchRunsCacheWorkloads(t *testing.T) {
	for name, c := range map[string]struct {
		args []string
		rows int
	}{
		"cache": {[]string{
			"--cache", "klatch", "--workload", "html,mixed", "--steady", "1s", "--rising", "1s", "--keep", "8",
		}, 8},
		"proxy": {[]string{"--rounds", "1", "--changes", "10", "--requests", "300", "--clients", "5"}, 2 + 3*4 + 4},
	} {
		t.Run(name, func(t *testing.T) {
			code, out, stderr := klatch(t, "", nil, append([]string{"bench", name, "-o", "json"}, c.args...)...)
			if code != 0 {
				t.Fatalf("exit code %d: %s%s", code, out, stderr)
			}
			var report struct{ Rows []json.RawMessage }
			if err := json.Unmarshal([]byte(out), &report); err != nil || len(report.Rows) != c.rows {
				t.Errorf("got %d rows, %v: %s", len(report.Rows), err, out)
			}
		})
	}
}
