// Package supervisor runs a command beside a node, for klatch run.
//
// There are three processes. The supervisor is the one that the user has started, and the parent of the other two. It
// keeps the node's listening sockets open, so that the node has the same addresses after a restart, and clients wait
// for that restart instead of being refused.
//
// The node ignores the signals that stop a program, because systemd and hosting platforms send them to all processes,
// and the command needs its node until it has ended. The node stops when its [Link] to the supervisor closes. That also
// happens if the supervisor is killed, and then the node kills the command.
package supervisor

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"
)

const (
	// startTimeout is how long the command's start waits for a node that reports nothing.
	startTimeout = 10 * time.Second
	// The pause before a restart of the node doubles from minPause to maxPause, while it fails within maxPause.
	minPause, maxPause = 50 * time.Millisecond, 5 * time.Second
	// leftoverTimeout is how long the processes that the command leaves behind get between SIGTERM and SIGKILL.
	leftoverTimeout = 10 * time.Second
	// stopTimeout is how long the node gets to stop, as in the systemd unit.
	stopTimeout = time.Minute
	// interruptAfter is when Ctrl-C may cut the node's stop short. An earlier one was meant for the command.
	interruptAfter = 2 * time.Second
	// pollInterval is how often the supervisor looks for processes that are not its children.
	pollInterval = 10 * time.Millisecond
)

// forwarded lists the signals that the command gets.
var forwarded = []syscall.Signal{
	syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2,
	syscall.SIGWINCH, syscall.SIGALRM,
}

// jobControl lists the signals that the command also gets if there is no terminal. Servers give them other meanings:
// gunicorn and Puma add a worker on SIGTTIN, for example. With a terminal, they must stop the supervisor with its job.
var jobControl = []syscall.Signal{syscall.SIGTSTP, syscall.SIGTTIN, syscall.SIGTTOU, syscall.SIGCONT}

// Program is a process to start.
type Program struct {
	Path      string
	Args, Env []string
}

// Options configure [Run].
type Options struct {
	Command, Node Program
	Handover      Handover
	// Started is called just before the command starts.
	Started func()
	// Warn reports a fault of the node. It must not block.
	Warn func(message string)
}

// supervisor has the state of Run. One goroutine uses it, which is also the only one that waits for children.
type supervisor struct {
	opts    Options
	signals chan os.Signal // those for the command
	exits   chan os.Signal // SIGCHLD

	// inherited has the children that this process had before it became the supervisor, as a shell's has after exec.
	inherited []int
	terminal  *os.File // nil without a controlling terminal

	command child
	node    child
	link    *nodeLink        // to the running node
	restart <-chan time.Time // set while a restart of the node is due
	pause   time.Duration    // before the last restart
}

// child is a process that the supervisor has started.
type child struct {
	pid     int // zero before its start
	began   time.Time
	running bool
	status  syscall.WaitStatus // once it has ended
}

// Run starts the node, and then the command. It returns the command's status once all processes have ended. If the
// node exits or a signal arrives before the command has started, the status is theirs.
//
// Run takes over the signals and the children of the process, so the caller must do nothing afterwards but [Exit].
func Run(opts Options) (syscall.WaitStatus, error) {
	runtime.LockOSThread() // see commandAttributes
	defer runtime.UnlockOSThread()
	s := &supervisor{opts: opts, signals: make(chan os.Signal, 16), exits: make(chan os.Signal, 1)}
	signal.Notify(s.exits, syscall.SIGCHLD)
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed log pipe must not end the supervisor
	s.terminal, _ = os.Open("/dev/tty")                     // it fails if there is none
	signals := forwarded
	if s.terminal == nil {
		signals = slices.Concat(forwarded, jobControl)
	}
	for _, sig := range signals {
		if !signal.Ignored(sig) { // under nohup, the command ignores SIGHUP too
			signal.Notify(s.signals, sig)
		}
	}
	s.inherited = children(listProcesses(), os.Getpid())
	adoptOrphans()

	if err := s.startNode(); err != nil {
		return 0, err
	}
	defer s.stopNode()
	if status, ready, err := s.awaitNode(); !ready {
		return status, err
	}
	opts.Started()
	if err := s.startCommand(); err != nil {
		return 0, err
	}
	for s.command.running {
		s.step(nil)
	}
	s.endLeftovers()
	return s.command.status, nil
}

// awaitNode waits until the command may start. If it must not, ready is false.
func (s *supervisor) awaitNode() (status syscall.WaitStatus, ready bool, err error) {
	timeout := time.After(startTimeout)
	for s.node.running {
		select {
		case <-s.link.ready:
			return 0, true, nil
		case <-timeout:
			s.opts.Warn("the node is still starting; the command starts without waiting for it")
			return 0, true, nil
		case <-s.exits:
			s.reap()
		case sig := <-s.signals:
			if sig != syscall.SIGWINCH && !slices.Contains(jobControl, sig.(syscall.Signal)) {
				return syscall.WaitStatus(sig.(syscall.Signal)), false, nil
			}
		}
	}
	if s.node.status.ExitStatus() <= 0 {
		return 0, false, fmt.Errorf("the node %s before it was ready", describe(s.node.status))
	}
	return s.node.status, false, nil // it has printed the reason
}

// step handles one event while the command's processes are running, or returns at the timeout.
func (s *supervisor) step(timeout <-chan time.Time) {
	select {
	case sig := <-s.signals:
		s.forward(sig.(syscall.Signal))
	case <-s.exits:
		s.reap()
	case <-s.restart:
		s.restart = nil
		if err := s.startNode(); err != nil {
			s.opts.Warn(err.Error())
		}
	case <-timeout:
	}
	if !s.node.running && s.restart == nil {
		if time.Since(s.node.began) > maxPause {
			s.pause = 0
		}
		s.pause = min(max(2*s.pause, minPause), maxPause)
		s.restart = time.After(s.pause)
		s.opts.Warn(fmt.Sprintf("the node %s; starting it again in %v", describe(s.node.status), s.pause))
	}
}

// reap collects the children that have ended. These include orphans, which would otherwise remain as zombies.
func (s *supervisor) reap() {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if pid <= 0 {
			return
		}
		for _, c := range []*child{&s.command, &s.node} {
			if c.running && c.pid == pid {
				c.running = false
				c.status = status
			}
		}
	}
}

// stopNode lets the node leave its cluster, and waits for that.
func (s *supervisor) stopNode() {
	s.link.stop()
	began, timeout := time.Now(), time.After(stopTimeout)
	kill := func() { _ = syscall.Kill(s.node.pid, syscall.SIGKILL) } // it is not reaped yet, so the ID is still its own
	for s.node.running {
		select {
		case <-s.exits:
			s.reap()
		case <-timeout:
			s.opts.Warn(fmt.Sprintf("the node has not stopped within %v; killing it", stopTimeout))
			kill()
		case sig := <-s.signals:
			if sig == syscall.SIGINT && time.Since(began) > interruptAfter {
				kill()
			}
		}
	}
}

func describe(status syscall.WaitStatus) string {
	if status.Signaled() {
		return fmt.Sprintf("was ended by signal %d (%v)", status.Signal(), status.Signal())
	}
	return fmt.Sprintf("exited with status %d", status.ExitStatus())
}

// Exit ends this process as another one has ended.
func Exit(status syscall.WaitStatus) {
	if !status.Signaled() {
		os.Exit(status.ExitStatus())
	}
	// A shell leaves its loop only if Ctrl-C has killed the program, and systemd counts death by SIGTERM as success.
	// For other signals, Go would print its stacks. The first process of a container cannot signal itself.
	sig := status.Signal()
	if (sig == syscall.SIGINT || sig == syscall.SIGTERM) && os.Getpid() != 1 {
		signal.Reset(sig)
		_ = syscall.Kill(os.Getpid(), sig)
		time.Sleep(100 * time.Millisecond) // another thread may get the signal
	}
	os.Exit(128 + int(sig))
}
