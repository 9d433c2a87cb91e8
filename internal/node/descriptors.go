package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"klatch/internal/sys/clock"
	"klatch/internal/sys/platform"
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

// watchDescriptors reports a problem while the process is close to its file descriptor limit.
func (n *Node) watchDescriptors(ctx context.Context) {
	for {
		if limit, err := platform.DescriptorLimit(); err == nil {
			n.problems.Set(health.FilesLow,
				descriptorProblem(openDescriptors(limit), limit, n.problems.Has(health.FilesLow)))
		}
		if clock.Sleep(ctx, descriptorsInterval) != nil {
			return
		}
	}
}

// descriptorProblem returns the problem text, or "" if there is none. The problem is raised at 85% of the limit and
// cleared below 75%; the hysteresis keeps it from flapping in the log.
func descriptorProblem(open, limit int, had bool) string {
	most := limit * 85 / 100
	if had {
		most = limit * 75 / 100
	}
	if open < most {
		return ""
	}
	return fmt.Sprintf("%d of at most %d files and connections are open, and at the limit the node refuses clients; %s",
		open, limit, moreDescriptors)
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
