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
	// minDescriptors is how many files and connections a node must be able to open. Alone and without clients it has about 25.
	minDescriptors = 64
	// descriptorsInterval is how often a node counts its open files and connections.
	descriptorsInterval = 2 * time.Second
	moreDescriptors     = "raise the limit by ulimit -n 65536, by LimitNOFILE=65536 in the unit of systemd, or by ulimits in the compose file"
)

// checkDescriptors refuses to start a node that could not open its files. The errors of its parts would give wrong advice, such as
// to change the permissions of the store's file.
func checkDescriptors() error {
	if limit, err := platform.DescriptorLimit(); err == nil && limit < minDescriptors {
		return fmt.Errorf("this process may have only %d files and connections open, and a node needs at least %d: %s", limit, minDescriptors, moreDescriptors)
	}
	return nil
}

// watchDescriptors reports a problem while the process has nearly as many files and connections open as it may have.
func watchDescriptors(ctx context.Context, problems *health.Problems) {
	for {
		if limit, err := platform.DescriptorLimit(); err == nil {
			problems.Set(health.FilesLow, descriptorProblem(openDescriptors(limit), limit, problems.Has(health.FilesLow)))
		}
		if clock.Sleep(ctx, descriptorsInterval) != nil {
			return
		}
	}
}

// descriptorProblem returns the text of the problem, or an empty text. It begins when 85 % of the limit are open, and ends below
// 75 %, so that a node near the limit does not fill its log.
func descriptorProblem(open, limit int, had bool) string {
	most := limit * 85 / 100
	if had {
		most = limit * 75 / 100
	}
	if open < most {
		return ""
	}
	return fmt.Sprintf("%d of at most %d files and connections are open, and at the limit the node refuses clients; %s", open, limit, moreDescriptors)
}

// openDescriptors returns how many files and connections this process has open. If it cannot open one more to count them, it
// returns the limit.
func openDescriptors(limit int) int {
	dir, err := os.Open("/dev/fd") // on Linux a link to /proc/self/fd
	if errors.Is(err, syscall.EMFILE) {
		return limit
	}
	if err != nil {
		return 0 // this system cannot count them
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(-1) // after an error, count those that were read
	return len(names)
}
