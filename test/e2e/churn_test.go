//go:build e2e && manual

package e2e

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/sys/clock"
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

// call sends a request to the node's API, and returns an error unless it succeeds.
func (n *node) call(method, path, body string, headers ...string) (reply, error) {
	ctx, cancel := context.WithTimeout(n.t.Context(), maxWait)
	defer cancel()
	got, err := request(ctx, method, "http://"+n.API+path, body, headers...)
	if err == nil && got.status >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s on %s: status %d: %s", method, n.Name, got.status, got.body)
	}
	return got, err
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
	var (
		clients  sync.WaitGroup
		rewrites atomic.Int64
		failures atomic.Int64
		mu       sync.Mutex
		took     []time.Duration // of each small write; guarded by mu
	)
	ctx, cancel := context.WithTimeout(t.Context(), *churnFor)
	defer clients.Wait()
	defer cancel()
	var writers []func()
	// rewrite adds a writer that changes one attribute, which stores the whole session again.
	rewrite := func(n *node, attributes string, interval time.Duration, done func(time.Duration)) {
		path, _ := n.create(attributes)
		writers = append(writers, func() {
			tick := time.NewTicker(interval)
			defer tick.Stop()
			for i := 0; ctx.Err() == nil; i++ {
				began := time.Now()
				_, err := n.call(http.MethodPatch, path, fmt.Sprintf(`{"n":%d}`, i))
				if err != nil && failures.Add(1) <= 3 {
					t.Error(err)
				}
				done(time.Since(began))
				<-tick.C
			}
		})
	}
	for i := range sessions {
		rewrite(c.nodes[i%len(c.nodes)], fmt.Sprintf(`{"cart":%q}`, randomText(sessionBytes)),
			sessions*time.Second/time.Duration(*churnRate), func(time.Duration) { rewrites.Add(1) })
	}
	for _, n := range c.nodes {
		rewrite(n, `{}`, 50*time.Millisecond, func(d time.Duration) {
			mu.Lock()
			defer mu.Unlock()
			took = append(took, d)
		})
	}
	for _, write := range writers {
		clients.Go(write)
	}
	var disk []int64
	for reported := 0; clock.Sleep(ctx, reportInterval) == nil; {
		disk = append(disk, c.diskUse())
		mu.Lock()
		longest := slices.Max(append([]time.Duration{0}, took[reported:]...))
		reported = len(took)
		mu.Unlock()
		t.Logf("%s: %d rewrites, %d MiB on disk, longest small write %s", time.Duration(len(disk))*reportInterval,
			rewrites.Load(), disk[len(disk)-1], longest.Round(time.Millisecond))
	}
	clients.Wait()
	slices.Sort(took)
	rate, longest := float64(rewrites.Load())/churnFor.Seconds(), took[len(took)-1]
	t.Logf("%.1f rewrites per second; %d failures; %d small writes: median %s, p99 %s, longest %s",
		rate, failures.Load(), len(took), took[len(took)/2], took[len(took)*99/100], longest)
	if longest > time.Second {
		t.Errorf("the longest small write took %s, want at most 1s", longest)
	}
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
