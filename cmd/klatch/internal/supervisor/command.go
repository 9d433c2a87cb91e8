package supervisor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// With a terminal, the command stays in the supervisor's process group, as a part of the shell's job. It can then read
// the terminal, and Ctrl-C and Ctrl-Z reach it directly. Without one, it leads a group of its own, so that a signal to
// the supervisor's group reaches it only once.

// CommandError reports a command that cannot be started.
type CommandError struct {
	Message string
	Status  int // as in a shell: 127 if there is no such command, and otherwise 126
}

func (e *CommandError) Error() string { return e.Message }

// FindCommand returns the path of a program, as a shell would find it, or a [CommandError].
func FindCommand(name string) (string, error) {
	path, err := exec.LookPath(name)
	switch {
	case err == nil, errors.Is(err, exec.ErrDot):
		return path, nil
	case errors.Is(err, exec.ErrNotFound):
		return "", &CommandError{fmt.Sprintf("there is no command %q in PATH; "+
			"give each argument by itself, and run a shell's syntax with sh -c", name), 127}
	case errors.Is(err, fs.ErrNotExist):
		return "", &CommandError{fmt.Sprintf("there is no command %q: the file does not exist", name), 127}
	}
	return "", &CommandError{fmt.Sprintf("cannot run %q: it is not an executable file", name), 126}
}

func (s *supervisor) startCommand() error {
	command := withActivatedSockets(s.opts.Command)
	pid, err := syscall.ForkExec(command.Path, command.Args, &syscall.ProcAttr{
		Env: command.Env, Files: []uintptr{0, 1, 2}, Sys: commandAttributes(s.terminal == nil),
	})
	if errors.Is(err, syscall.ENOEXEC) || errors.Is(err, syscall.ENOENT) {
		err = fmt.Errorf("%w: a program must be built for this system, and a script's first line must name "+
			"an interpreter that exists, such as #!/bin/sh, without a Windows line ending", err)
	}
	if err != nil {
		return &CommandError{fmt.Sprintf("cannot run %q: %v", s.opts.Command.Args[0], err), 126}
	}
	s.command = child{pid: pid, running: true}
	s.link.guard(pid)
	return nil
}

// withActivatedSockets gives a command the sockets that systemd has passed to this process. It inherits them anyway,
// but uses them only if LISTEN_PID is its own ID. Go cannot set that between fork and exec, so a shell does.
func withActivatedSockets(command Program) Program {
	if slices.Contains(command.Env, "LISTEN_PID="+strconv.Itoa(os.Getpid())) {
		command.Args = append([]string{"sh", "-c", `LISTEN_PID=$$ exec "$0" "$@"`, command.Path}, command.Args[1:]...)
		command.Path = "/bin/sh"
	}
	return command
}

// forward sends a signal to the command, unless the terminal has sent it to the command too. Many servers take a second
// SIGINT as an order to drop their requests.
func (s *supervisor) forward(sig syscall.Signal) {
	fromKeyboard := sig == syscall.SIGINT || sig == syscall.SIGQUIT || sig == syscall.SIGWINCH
	if s.command.running && !(fromKeyboard && s.isInForeground()) {
		_ = syscall.Kill(s.command.pid, sig) // it may have just ended
	}
}

// isInForeground reports whether the terminal sends its signals to both the supervisor and the command.
func (s *supervisor) isInForeground() bool {
	if s.terminal == nil {
		return false
	}
	foreground, err := unix.IoctlGetInt(int(s.terminal.Fd()), unix.TIOCGPGRP)
	group, _ := syscall.Getpgid(s.command.pid)
	return err == nil && foreground == syscall.Getpgrp() && foreground == group
}

// endLeftovers ends the processes that the command has left behind. A shell that gets SIGTERM leaves its server, for
// example, which can thus finish its requests while the node is still there.
func (s *supervisor) endLeftovers() {
	signalAll(s.leftovers(), syscall.SIGTERM)
	for began := time.Now(); time.Since(began) < leftoverTimeout+time.Second; {
		left := s.leftovers()
		if len(left) == 0 {
			return
		}
		if time.Since(began) > leftoverTimeout {
			signalAll(left, syscall.SIGKILL)
		}
		s.step(time.After(pollInterval))
	}
}

// leftovers returns the command's processes that are still running.
func (s *supervisor) leftovers() []int {
	all := listProcesses()
	orphans := slices.DeleteFunc(children(all, os.Getpid()), func(pid int) bool {
		return (s.node.running && pid == s.node.pid) || slices.Contains(s.inherited, pid)
	})
	return family(all, orphans, s.command.pid)
}
