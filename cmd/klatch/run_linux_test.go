package main

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"klatch/internal/testkit"
)

// startOnTerminal is like start, but klatch run is in the foreground of a terminal, whose keyboard it returns.
func (m machine) startOnTerminal(script string) (*running, *os.File) {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { keyboard.Close() })
	number, _ := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		m.t.Fatal(err)
	}
	defer terminal.Close()
	cmd := m.command("run", inMemory, "sh", "-c", greeting+script)
	cmd.Stdin, cmd.SysProcAttr.Setctty = terminal, true
	return m.startCommand(cmd), keyboard
}

func TestRunLeavesTheTerminalToTheCommand(t *testing.T) {
	r, keyboard := newMachine(t).startOnTerminal(
		`read line </dev/tty; echo "$line"; trap 'echo INT' INT; trap 'echo TERM; exit' TERM; ` + untilSignal)
	fmt.Fprintln(keyboard, "typed")
	r.wantLine("typed")
	r.wantLine("armed")
	// klatch run gets its own Ctrl-C only after the script has handled it, so the two could not merge.
	r.cmd.Process.Signal(syscall.SIGSTOP)
	fmt.Fprint(keyboard, "\x03")
	r.wantLine("INT")
	r.cmd.Process.Signal(syscall.SIGCONT)
	r.wantCall(200, "GET", "/readyz", "", "")
	r.cmd.Process.Signal(syscall.SIGTERM)
	if rest, _ := r.wait(); rest != "TERM\n" {
		t.Errorf("got %q after Ctrl-C and SIGTERM, want only TERM", rest)
	}
}

func TestRunLeavesNothingOnATerminalAfterSIGKILL(t *testing.T) {
	r, _ := newMachine(t).startOnTerminal(`trap '' HUP; ` + withChild)
	r.waitUntilGuarded()
	r.wantCall(200, "GET", "/readyz", "", "")
	r.cmd.Process.Kill()
	r.wantEnd("", "signal: killed")
}

func TestRunEndsADaemonOfTheCommand(t *testing.T) {
	testkit.Program(t, "setsid")
	r := newMachine(t).start(`setsid sh -c 'echo armed; exec sleep 1000' & read line; true`, inMemory)
	r.wantLine("armed")
	r.stdin.Close()
	r.wantEnd("", "exit status 0")
}

func TestRunIsTheFirstProcessOfAContainer(t *testing.T) {
	m := newMachine(t)
	container := []string{testkit.Program(t, "unshare"), "--map-root-user", "--pid", "--kill-child", "--mount-proc"}
	if exec.Command(container[0], append(container[1:], "true")...).Run() != nil {
		t.Skip("NOT TESTED: klatch run as the first process; it needs PID namespaces")
	}
	// An orphan stays in /proc until its new parent has reaped it.
	cmd := m.command("run", inMemory, "sh", "-c", greeting+`echo $PPID
		orphan=$(sh -c 'sleep 0.1 >/dev/null & echo $!'); while [ -e /proc/$orphan ]; do sleep 0.05; done
		kill -TERM 1; exec sleep 1000`)
	cmd.Path, cmd.Args = container[0], append(container, cmd.Args...)
	m.startCommand(cmd).wantEnd("1\n", "exit status 143")
}
