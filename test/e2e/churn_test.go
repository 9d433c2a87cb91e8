//go:build e2e && manual

package e2e

import (
	"crypto/rand"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/loadgen"
)

var (
	churnFor  = flag.Duration("churn", 10*time.Minute, "how long TestChurn runs on each store")
	churnRate = flag.Int("churn-rate", 35, "how many large sessions it rewrites per second")
)

// localStores are the stores whose files klatch manages itself.
var localStores = []string{"cluster", "sqlite"}

// localCluster is three nodes on one of the localStores.
type localCluster struct {
	nodes
	redis []string // the address of each node's Redis port
	dirs  []string // each contains one copy of the data
}

func startLocalCluster(t *testing.T, kind string, flags ...string) localCluster {
	t.Helper()
	c, dir := localCluster{nodes: newNodes(t, 3)}, t.TempDir()
	for i, n := range c.nodes {
		store := "sqlite:" + filepath.Join(dir, "klatch.db")
		if kind == "cluster" {
			c.dirs = append(c.dirs, filepath.Join(dir, n.Name))
			store = "cluster:" + c.dirs[i]
		} else {
			c.dirs = []string{dir}
		}
		if kind == "cluster" && i == 0 {
			n.Run("init", c.dirs[0])
		}
		c.redis = append(c.redis, n.Redis)
		n.startOn(store, append([]string{"--redis", c.redis[i]}, flags...)...)
	}
	c.waitHealthy()
	if kind == "cluster" {
		c.cluster().WaitThreeVoters()
	}
	return c
}

// diskUse returns the size of the largest copy of the data, in MiB.
func (c localCluster) diskUse() (largest int64) {
	for _, dir := range c.dirs {
		largest = max(largest, dirBytes(dir)>>20)
	}
	return largest
}

// dirBytes returns the total size of the files under dir.
func dirBytes(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // files come and go
		if info, err := os.Stat(path); err == nil {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

// wantLevel fails the test unless the disk use, sampled at regular intervals, has leveled off: the peak of the last
// third may exceed the earlier peak by a quarter. Growth at a constant rate would exceed it by half.
func wantLevel(t *testing.T, samples []int64) {
	t.Helper()
	split := len(samples) * 2 / 3
	if split == 0 {
		t.Fatal("the run is too short to sample the disk use")
	}
	early, late := slices.Max(samples[:split]), slices.Max(samples[split:])
	t.Logf("peak disk use: %d MiB, and %d MiB in the last third", early, late)
	if late > early*5/4 {
		t.Errorf("disk use = %d MiB, want it to level off", samples)
	}
}

// TestChurn rewrites eight sessions of 900 KiB. Compactions, checkpoints and other maintenance of the store must not
// pause the writes of small sessions for more than a second.
func TestChurn(t *testing.T) {
	for _, kind := range localStores {
		t.Run(kind, func(t *testing.T) { churn(t, startLocalCluster(t, kind)) })
	}
}

func churn(t *testing.T, c localCluster) {
	const sessions, sessionBytes, reportInterval = 8, 900 << 10, 5 * time.Second
	var largePaths, smallPaths []string
	for i := range sessions {
		path, _ := c.nodes[i%len(c.nodes)].create(fmt.Sprintf(`{"cart":%q}`, randomText(sessionBytes)))
		largePaths = append(largePaths, path)
	}
	for _, n := range c.nodes {
		path, _ := n.create(`{}`)
		smallPaths = append(smallPaths, path)
	}
	// Changing one attribute stores the whole session again.
	rewrite := func(paths []string, period time.Duration, recorder *loadgen.Recorder) (stop func()) {
		return startLoad(t, loadgen.Workload{Clients: len(paths), Period: period, Do: func(client, i int) {
			c.nodes[client%len(c.nodes)].update(paths[client], i, recorder)
		}})
	}
	var large, small loadgen.Recorder
	began := time.Now()
	stopLarge := rewrite(largePaths, sessions*time.Second/time.Duration(*churnRate), &large)
	stopSmall := rewrite(smallPaths, 50*time.Millisecond, &small)
	var disk []int64
	for time.Since(began) < *churnFor {
		time.Sleep(reportInterval)
		disk = append(disk, c.diskUse())
		t.Logf("%s: %d rewrites, %d MiB on disk, longest small write so far %.0f ms",
			time.Since(began).Round(time.Second), large.Stats().Count, disk[len(disk)-1], small.Stats().Max)
	}
	stopLarge()
	stopSmall()

	if longest := wantNoFailures(t, "small write", &small).Max; longest > 1000 {
		t.Errorf("the longest small write took %.0f ms, want at most 1000", longest)
	}
	rate := float64(wantNoFailures(t, "rewrite", &large).Count) / time.Since(began).Seconds()
	if rate < 0.9*float64(*churnRate) {
		t.Errorf("%.1f rewrites per second, want %d: the disk may be too slow for three nodes", rate, *churnRate)
	}
	wantLevel(t, disk)
}

// randomText returns n random letters and digits.
func randomText(n int) string {
	var text strings.Builder
	for text.Len() < n {
		text.WriteString(rand.Text())
	}
	return text.String()[:n]
}
