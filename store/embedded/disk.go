package embedded

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/outlier"
)

const (
	// slowDisk is the sustained synchronous write latency that is reported as a problem.
	slowDisk = 300 * time.Millisecond
	// hungDisk is how long a write may wait before the member counts as absent.
	hungDisk = 3 * time.Second
	// abandonDisk is how long a write may wait before Close gives up.
	abandonDisk = 5 * time.Second
)

// diskWatch measures the latency of synchronous writes. It is safe for concurrent use.
type diskWatch struct {
	meter   outlier.Meter
	writing atomic.Pointer[time.Time]       // start of the write in flight, or nil
	history atomic.Pointer[outlier.History] // nil before the first interval
}

// waited returns the age of the write in flight, or 0.
func (d *diskWatch) waited() time.Duration {
	if began := d.writing.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

// hung reports whether the write in flight has been blocked for at least hungDisk.
func (d *diskWatch) hung() bool { return d.waited() >= hungDisk }

// latency returns the median and maximum latency over the last 1.5 s.
func (d *diskWatch) latency() (median, worst time.Duration) {
	if history := d.history.Load(); history != nil {
		return history.Recent()
	}
	return outlier.Failure, outlier.Failure
}

// watchDisk probes the node's disk and maintains health.DiskSlow until ctx is done.
func (s *nodeStore) watchDisk(ctx context.Context) {
	s.running.Go(func() { s.disk.probe(ctx, s.dir) })
	var history outlier.History
	for {
		if _, err := outlier.Wait(ctx, history.Peak() < slowLeader); err != nil {
			return
		}
		history.Add(max(s.disk.meter.Read(), 1))
		s.disk.history.Store(new(history))
		if history.Exceeds(slowDisk) {
			s.peering.Problems.Set(health.DiskSlow,
				fmt.Sprintf("the disk of %s hangs or is slow, a write takes %s or more: check the disk",
					s.dir, max(history.Peak(), s.disk.waited()).Round(100*time.Millisecond)))
		} else if _, worst := history.Recent(); worst < slowDisk/2 {
			s.peering.Problems.Set(health.DiskSlow, "")
		}
	}
}

// probe repeatedly overwrites an unlinked file in dir until ctx is done. It ignores errors, since etcd reports them for
// its own files.
func (d *diskWatch) probe(ctx context.Context, dir string) {
	var file *os.File
	defer func() { _ = file.Close() }()
	for {
		_, worst := d.latency()
		if _, err := outlier.Wait(ctx, worst < slowLeader); err != nil {
			return
		}
		d.writing.Store(new(time.Now()))
		end := d.meter.Begin()
		if file == nil {
			file, _ = os.CreateTemp(dir, ".probe")
			if file != nil {
				_ = os.Remove(file.Name())
			}
		}
		if file != nil {
			_, _ = file.WriteAt([]byte{0}, 0)
			_ = fileutil.Fdatasync(file)
		}
		end(false)
		d.writing.Store(nil)
	}
}

// unlessHung calls wait, which may block on the disk, and returns early with an error if the disk hangs. A system call
// on a hung disk cannot be interrupted, so wait keeps running until the disk recovers.
func (s *nodeStore) unlessHung(wait func()) error {
	done := make(chan struct{})
	go func() {
		defer close(done)
		wait()
	}()
	tick := time.NewTicker(outlier.Interval)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-tick.C:
			if waited := s.disk.waited(); waited >= abandonDisk {
				return fmt.Errorf("the disk of %s has completed no write for %s, so this node has not closed its "+
					"data: check the disk", s.dir, waited.Round(time.Second))
			}
		}
	}
}
