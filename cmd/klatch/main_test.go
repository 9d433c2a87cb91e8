package main

import (
	"context"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestAfterRepeatsIgnoresDuplicateSignal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signalled, signal := context.WithCancel(t.Context())
		var ends atomic.Bool // whether the next signal would kill the process
		afterRepeats(signalled, func() { ends.Store(true) })
		signal()
		time.Sleep(400 * time.Millisecond)
		synctest.Wait()
		if ends.Load() {
			t.Error("a repeated signal ends the process at once")
		}
		time.Sleep(200 * time.Millisecond)
		synctest.Wait()
		if !ends.Load() {
			t.Error("a second signal does not end the process")
		}
	})
}

func TestVersionFlagMatchesVersionCommand(t *testing.T) {
	want := "klatch " + release + " (" + runtime.Version() + ")\n"
	for _, arg := range []string{"version", "--version"} {
		if got, err := run(t, arg); got != want || err != nil {
			t.Errorf("klatch %s = %q, %v; want %q", arg, got, err, want)
		}
	}
}

func TestRootGroupsEveryCommand(t *testing.T) {
	root := newRoot()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if !root.ContainsGroup(cmd.GroupID) {
			t.Errorf("klatch %s has group %q, want one that addGroup created", cmd.Name(), cmd.GroupID)
		}
	}
}
