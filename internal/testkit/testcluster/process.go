package testcluster

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// Timeout bounds every wait. It is only meant to detect hangs.
const Timeout = 90 * time.Second

// logTail is how many bytes of each log a failed test shows.
const logTail = 3000

// Namespace is a network namespace, such as a *netns.Namespace.
type Namespace interface {
	// Do calls f inside the namespace.
	Do(f func() error) error
}

// Options says where a process runs and logs.
type Options struct {
	Name      string    // for messages; defaults to the name of the program
	LogFile   string    // is appended to; defaults to a temporary file
	Namespace Namespace // defaults to that of the test
}

// Process is one run of a program. Any goroutine may call its methods, except for LimitCPU, WaitUntil,
// WaitListening and WaitLog.
type Process struct {
	t         testing.TB
	options   Options
	cmd       *exec.Cmd
	logOffset int64 // where the output of this run begins
	done      chan struct{}
	exit      error       // set before done is closed
	waited    atomic.Bool // the test has received exit
}

// Start starts a command, and kills it at the end of the test. Its standard output and standard error go to a log
// file, unless the command sets them.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	return StartWith(t, cmd, Options{})
}

// StartWith is like [Start] with options.
func StartWith(t testing.TB, cmd *exec.Cmd, options Options) *Process {
	t.Helper()
	p := start(t, cmd, options)
	t.Cleanup(func() {
		p.Kill()
		p.showLogIfFailed()
	})
	return p
}

// start starts a process that the caller must end.
func start(t testing.TB, cmd *exec.Cmd, options Options) *Process {
	t.Helper()
	options.Name = cmp.Or(options.Name, filepath.Base(cmd.Path))
	if options.LogFile == "" {
		options.LogFile = filepath.Join(t.TempDir(), "log")
	}
	log, err := os.OpenFile(options.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	offset, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		t.Fatal(err)
	}
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	if cmd.Stderr == nil {
		cmd.Stderr = log
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	confine(cmd.SysProcAttr)

	if options.Namespace != nil {
		err = options.Namespace.Do(cmd.Start)
	} else {
		err = cmd.Start()
	}
	if errors.Is(err, exec.ErrNotFound) {
		t.Fatalf("%v; run make tools", err)
	}
	if err != nil {
		t.Fatalf("start %s: %v", options.Name, err)
	}
	p := &Process{t: t, options: options, cmd: cmd, logOffset: offset, done: make(chan struct{})}
	go func() {
		p.exit = cmd.Wait()
		close(p.done)
	}()
	return p
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Exited reports whether the process has exited.
func (p *Process) Exited() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Signal sends a signal to the process, unless it has exited.
func (p *Process) Signal(signal os.Signal) {
	if err := p.cmd.Process.Signal(signal); err != nil && !errors.Is(err, os.ErrProcessDone) {
		p.t.Errorf("signal %s: %v", p.options.Name, err)
	}
}

// Pause suspends the process with SIGSTOP.
func (p *Process) Pause() { p.Signal(syscall.SIGSTOP) }

// Resume undoes Pause.
func (p *Process) Resume() { p.Signal(syscall.SIGCONT) }

// LimitCPU confines the process to a percentage of a core until the test ends. It needs root, and cgroup v1 or v2.
func (p *Process) LimitCPU(percent int) {
	root, quota := "/sys/fs/cgroup", "cpu.max"
	if _, err := os.Stat(root + "/cpu"); err == nil { // cgroup v1
		root, quota = root+"/cpu", "cpu.cfs_quota_us"
	}
	write := func(file string, value int) {
		if err := os.WriteFile(file, fmt.Append(nil, value), 0); err != nil {
			p.t.Fatal(err)
		}
	}
	group, err := os.MkdirTemp(root, "klatch")
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() {
		if !p.Exited() {
			write(root+"/cgroup.procs", p.PID())
		}
		if err := os.Remove(group); err != nil {
			p.t.Error(err)
		}
	})
	write(group+"/"+quota, percent*1000) // microseconds in each period of 100 ms
	write(group+"/cgroup.procs", p.PID())
}

// Wait waits for the process to exit, and returns the result of [exec.Cmd.Wait]. After [Timeout], it kills the process
// and fails the test.
func (p *Process) Wait() error {
	p.t.Helper()
	select {
	case <-p.done:
	case <-time.After(Timeout):
		p.t.Errorf("%s did not exit within %s", p.options.Name, Timeout)
		p.Kill()
	}
	p.waited.Store(true)
	return p.exit
}

// Stop sends SIGTERM and waits. It fails the test unless the process exits with status 0.
func (p *Process) Stop() {
	p.t.Helper()
	p.terminate()
	p.waitForSuccess()
}

func (p *Process) terminate() {
	p.Signal(syscall.SIGTERM)
	p.Resume() // a paused process cannot handle the signal
}

func (p *Process) waitForSuccess() {
	p.t.Helper()
	if err := p.Wait(); err != nil {
		p.t.Errorf("%s: %v, want exit status 0", p.options.Name, err)
	}
}

// Kill sends SIGKILL to the process and, on Linux, to its descendants. It waits for the process to exit.
func (p *Process) Kill() {
	if p.Exited() {
		return // its ID may have been reused
	}
	_ = killGroup(p.PID()) // fails only if the process has just exited
	<-p.done
	p.waited.Store(true)
}

// Log returns what the process has written so far.
func (p *Process) Log() string {
	log, err := os.ReadFile(p.options.LogFile)
	if err != nil {
		p.t.Error(err)
		return ""
	}
	return string(log[p.logOffset:])
}

func (p *Process) showLogIfFailed() {
	if !p.t.Failed() {
		return
	}
	if log := p.Log(); log != "" {
		p.t.Logf("the end of the log of %s:\n%s", p.options.Name, log[max(0, len(log)-logTail):])
	}
}

// Eventually polls check until it returns nil, and fails the test after [Timeout]. It pauses longer after a costly
// check, such as running a command, so that waiting leaves the CPU to the processes under test.
func Eventually(t testing.TB, check func() error) {
	t.Helper()
	const maxPause = 250 * time.Millisecond
	testkit.Eventually(t, Timeout, func() error {
		began := time.Now()
		err := check()
		if err != nil {
			time.Sleep(min(10*time.Since(began), maxPause))
		}
		return err
	})
}

// WaitUntil is like [Eventually], but fails the test as soon as the process exits.
func (p *Process) WaitUntil(check func() error) {
	p.t.Helper()
	Eventually(p.t, func() error {
		exited := p.Exited() // before the check, which the last output of the process may satisfy
		err := check()
		if err != nil && exited {
			p.t.Fatalf("%s has exited (%v): %v", p.options.Name, p.cmd.ProcessState, err)
		}
		return err
	})
}

// WaitListening waits until a TCP address accepts connections.
func (p *Process) WaitListening(address string) {
	p.t.Helper()
	p.WaitUntil(func() error {
		conn, err := Dial(p.t.Context(), "tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// WaitLog waits until the log matches a regular expression. It returns the first match, followed by its submatches.
func (p *Process) WaitLog(pattern string) (match []string) {
	p.t.Helper()
	expression := regexp.MustCompile(pattern)
	p.WaitUntil(func() error {
		match = expression.FindStringSubmatch(p.Log())
		if match == nil {
			return fmt.Errorf("the log of %s does not match %q", p.options.Name, pattern)
		}
		return nil
	})
	return match
}
