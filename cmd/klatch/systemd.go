package main

import (
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"go.uber.org/zap"
)

// maxStart is how long systemd waits until the node is ready. It is less than the 90 s after which systemd would end the process. A
// node that waits longer needs other nodes, and these may be started later.
const maxStart = time.Minute

// systemd tells the service manager what the node does. It does nothing if systemd has not started the process.
type systemd struct {
	started, stopping func() // tell these states; only the first call of each counts
	logger            *zap.Logger
}

func newSystemd(logger *zap.Logger) *systemd {
	s := &systemd{logger: logger}
	s.started = sync.OnceFunc(func() { s.tell(daemon.SdNotifyReady) })
	s.stopping = sync.OnceFunc(func() { s.tell(daemon.SdNotifyStopping) })
	return s
}

func (s *systemd) tell(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		s.logger.Warn("systemd was not told the state of the node", zap.String("state", state), zap.Error(err))
	}
}

// reload calls read, which reads files again, and tells systemd when this begins and ends.
func (s *systemd) reload(read func()) {
	s.tell(daemon.SdNotifyReloading)
	read()
	s.tell(daemon.SdNotifyReady)
}
