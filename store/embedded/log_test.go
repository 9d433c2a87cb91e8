package embedded

import (
	"errors"
	"net"
	"runtime"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/store/internal/remote"
)

func TestQuietDemotesEtcdLog(t *testing.T) {
	core, logs := observer.New(zap.DebugLevel)
	logger := remote.Quiet(zap.New(core, zap.AddStacktrace(zap.ErrorLevel)))
	logger.Debug("a detail")
	logger.Info("a fact")
	logger.Warn("a complaint")
	logger.Warn("slow fdatasync")
	logger.Warn("apply request took too long", zap.String("request", `key:"a session"`))
	logger.Warn("failed to apply request", zap.String("request", `key:"a session"`))
	logger.Error("the end of a listener", zap.Error(&net.OpError{Op: "accept", Err: net.ErrClosed}))
	for range 100 {
		logger.Error("an error")
	}
	want := []string{
		"debug a fact", "debug a complaint", "warn slow fdatasync", "warn an error", "warn an error", "warn an error",
	}
	for i, line := range logs.All() {
		if got := line.Level.String() + " " + line.Message; i >= len(want) || got != want[i] || line.Stack != "" {
			t.Errorf("line %d = %q with stack %q, want the lines %q without stacks", i, got, line.Stack, want)
		}
	}
	if logs.Len() != len(want) {
		t.Errorf("%d lines, want %d", logs.Len(), len(want))
	}
}

func TestInterceptFatalReportsErrors(t *testing.T) {
	core, logs := observer.New(zap.WarnLevel)
	reasons := make(chan string, 1)
	logger := interceptFatal(remote.Quiet(zap.New(core)), func(reason string) {
		reasons <- reason
		runtime.Goexit() // otherwise the goroutine would block forever
	})
	for _, end := range []func(string, ...zap.Field){logger.Fatal, logger.Panic} {
		ended := make(chan bool)
		go func() {
			defer close(ended)
			end("cannot save", zap.Error(errors.New("no space left on device")))
		}()
		<-ended
		if reason := <-reasons; reason != "cannot save: no space left on device" {
			t.Errorf("reason = %q, want the message and its cause", reason)
		}
	}
	if logs.Len() != 2 {
		t.Errorf("log = %+v, want 2 entries", logs.All())
	}
}
