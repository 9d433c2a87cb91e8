package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"klatch/internal/clock"
	"klatch/internal/platform"
	"klatch/internal/telemetry/health"
)

const (
	// minDescriptors is the lowest file descriptor limit that a node accepts. An idle standalone node uses about 25.
	minDescriptors = 64
	// descriptorsInterval is how often open file descriptors are counted.
	descriptorsInterval = 2 * time.Second
	moreDescriptors     = "raise the limit with ulimit -n 65536, LimitNOFILE=65536 in the systemd unit, " +
		"or ulimits in the Compose file"
)

// checkDescriptors fails if the file descriptor limit is too low. Otherwise components would fail later with misleading
// advice, such as to fix the store file's permissions.
func checkDescriptors() error {
	if limit, err := platform.DescriptorLimit(); err == nil && limit < minDescriptors {
		return fmt.Errorf("this process may have only %d files and connections open, and a node needs at least %d: %s",
			limit, minDescriptors, moreDescriptors)
	}
	return nil
}

// watchDescriptors reports a problem while the process is close to its file descriptor limit. The problem is
// raised at 85% of the limit and cleared below 75%; the hysteresis keeps it from flapping in the log.
func watchDescriptors(ctx context.Context, problems *health.Problems) {
	for {
		if limit, err := platform.DescriptorLimit(); err == nil {
			open := openDescriptors(limit)
			percent := 85
			if problems.Has(health.FilesLow) {
				percent = 75
			}
			problems.SetIf(open >= limit*percent/100, health.FilesLow,
				"%d of at most %d files and connections are open, and at the limit the node refuses clients; %s",
				open, limit, moreDescriptors)
		}
		if clock.AwaitTick(ctx, descriptorsInterval) != nil {
			return
		}
	}
}

// openDescriptors returns the number of open file descriptors, or limit if none is left to count them with.
func openDescriptors(limit int) int {
	dir, err := os.Open("/dev/fd") // a symlink to /proc/self/fd on Linux
	if errors.Is(err, syscall.EMFILE) {
		return limit
	}
	if err != nil {
		return 0 // not supported on this platform
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(-1) // on error, use the partial result
	return len(names)
}
