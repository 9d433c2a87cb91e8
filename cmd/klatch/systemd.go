package main

import (
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"go.uber.org/zap"
)

// maxStart is how long to wait for readiness before reporting startup to systemd anyway. It is below systemd's 90 s
// start timeout. A node that takes longer is waiting for peers, which may be started later.
const maxStart = time.Minute

// systemd sends sd_notify state updates. It is a no-op unless the process was started by systemd.
type systemd struct {
	started, stopping func() // each notifies at most once
	logger            *zap.Logger
}

func newSystemd(logger *zap.Logger) *systemd {
	s := &systemd{logger: logger}
	s.started = sync.OnceFunc(func() { s.notify(daemon.SdNotifyReady) })
	s.stopping = sync.OnceFunc(func() { s.notify(daemon.SdNotifyStopping) })
	return s
}

func (s *systemd) notify(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		s.logger.Warn("cannot notify systemd", zap.String("state", state), zap.Error(err))
	}
}

// reload calls read, notifying systemd before and after.
func (s *systemd) reload(read func()) {
	s.notify(daemon.SdNotifyReloading)
	read()
	s.notify(daemon.SdNotifyReady)
}
