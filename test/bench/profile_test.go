//go:build e2e && linux

package bench

import (
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"klatch/internal/testkit/testcluster"
)

var profiles = flag.String("profiles", "", "absolute `directory` for the nodes' CPU profiles")

// profileSeconds is the length of one profile. A node's last seconds are not recorded.
const profileSeconds = 3

// recordProfiles writes a node's CPU profiles until the benchmark ends or the node stops, if -profiles is set. The
// files are named after the node's program.
func recordProfiles(b *testing.B, n *testcluster.Node, program string) {
	if *profiles == "" {
		return
	}
	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", n.Admin, profileSeconds)
	var recorder sync.WaitGroup
	b.Cleanup(recorder.Wait)
	recorder.Go(func() {
		for {
			profile, err := exec.CommandContext(b.Context(), "curl", "-fsS", url).Output()
			if err != nil {
				return
			}
			file := filepath.Join(*profiles, fmt.Sprintf("%s-%s.pprof", filepath.Base(program), rand.Text()))
			if err := os.WriteFile(file, profile, 0o600); err != nil {
				b.Error(err)
				return
			}
		}
	})
}
