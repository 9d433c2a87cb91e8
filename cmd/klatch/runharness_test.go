package main

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// asProgram makes the test binary act as klatch, so that klatch run can start it as its node.
const asProgram = "TEST_AS_KLATCH"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) == "" {
		os.Exit(m.Run())
	}
	main()
}

// machine is a directory in which a user runs klatch.
type machine struct {
	t   *testing.T
	dir string
	env []string
}

func newMachine(t *testing.T, env ...string) machine {
	t.Parallel()
	dir := t.TempDir()
	return machine{t, dir, append([]string{asProgram + "=1", "TMPDIR=" + dir, "PATH=" + os.Getenv("PATH")}, env...)}
}

func (m machine) with(env ...string) machine {
	m.env = append(m.env[:len(m.env):len(m.env)], env...)
	return m
}

// command returns a klatch command without a terminal. A script finds the program in $KLATCH.
func (m machine) command(args ...string) *exec.Cmd {
	self, err := os.Executable()
	if err != nil {
		m.t.Fatal(err)
	}
	cmd := exec.Command(self, args...)
	cmd.Dir, cmd.Env = m.dir, m.with("KLATCH="+self).env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// klatch runs a command to its end, and returns all its output and its exit status.
func (m machine) klatch(args ...string) (string, int) {
	cmd := m.command(args...)
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

// running is a klatch run whose command is a shell script.
type running struct {
	t          *testing.T
	cmd        *exec.Cmd
	stdin      io.WriteCloser
	stdout     *bufio.Reader
	stderr     string // a file
	url, token string
	script     int // the process ID
}

// greeting begins each script of start.
const greeting = `echo "$KLATCH_NODES $KLATCH_TOKEN $$"; `

// start runs a script under klatch run, and returns once that has begun.
func (m machine) start(script string, flags ...string) *running {
	m.t.Helper()
	return m.startCommand(m.command(append(append([]string{"run"}, flags...), "--", "sh", "-c", greeting+script)...))
}

func (m machine) startCommand(cmd *exec.Cmd) *running {
	m.t.Helper()
	log, err := os.Create(filepath.Join(m.t.TempDir(), "stderr"))
	if err != nil {
		m.t.Fatal(err)
	}
	defer log.Close()
	r := &running{t: m.t, cmd: cmd, stderr: log.Name()}
	if cmd.Stdin == nil {
		r.stdin, _ = cmd.StdinPipe()
	}
	stdout, _ := cmd.StdoutPipe()
	r.stdout, cmd.Stderr = bufio.NewReader(stdout), log
	if err := cmd.Start(); err != nil {
		m.t.Fatal(err)
	}
	hung := time.AfterFunc(2*time.Minute, func() { cmd.Process.Kill() })
	m.t.Cleanup(func() {
		hung.Stop()
		cmd.Process.Kill()
		r.wait()
	})
	if _, err := fmt.Sscan(r.line(), &r.url, &r.token, &r.script); err != nil {
		m.t.Fatal(err)
	}
	return r
}

func (r *running) log() string {
	text, _ := os.ReadFile(r.stderr)
	return string(text)
}

// line returns the next line that the script prints.
func (r *running) line() string {
	r.t.Helper()
	line, err := r.stdout.ReadString('\n')
	if err != nil {
		r.t.Fatalf("the script has printed %q, %v, want a line; klatch:\n%s", line, err, r.log())
	}
	return strings.TrimSpace(line)
}

func (r *running) wantLine(want string) {
	r.t.Helper()
	if got := r.line(); got != want {
		r.t.Fatalf("the script has printed %q, want %q", got, want)
	}
}

// withChild is a script for waitUntilGuarded, whose descendants would outlive it.
const withChild = `trap 'echo USR1' USR1; sh -c 'sleep 1000 & echo armed; wait' & wait; wait`

// waitUntilGuarded waits until the node knows which process to kill. On a busy machine, the script can run before the
// supervisor has sent that ID. The supervisor forwards signals only afterwards.
func (r *running) waitUntilGuarded() {
	r.t.Helper()
	r.wantLine("armed")
	r.cmd.Process.Signal(syscall.SIGUSR1)
	r.wantLine("USR1")
}

// wait returns the rest of the output and the status of klatch run. All processes have that output open, so they have
// all ended by then.
func (r *running) wait() (rest, status string) {
	text, _ := io.ReadAll(r.stdout)
	r.cmd.Wait()
	return string(text), r.cmd.ProcessState.String()
}

func (r *running) wantEnd(wantRest, wantStatus string) {
	r.t.Helper()
	if rest, status := r.wait(); rest != wantRest || status != wantStatus {
		r.t.Errorf("got %q and %s, want %q and %s; klatch:\n%s", rest, status, wantRest, wantStatus, r.log())
	}
}

// call sends a request to the node, and returns the status, or 0 if there is no response.
func (r *running) call(method, path, token, body string) int {
	request, _ := http.NewRequestWithContext(r.t.Context(), method, r.url+path, strings.NewReader(body))
	request.Header.Set("Content-Type", "application/json")
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0
	}
	response.Body.Close()
	return response.StatusCode
}

func (r *running) wantCall(want int, method, path, token, body string) {
	r.t.Helper()
	if got := r.call(method, path, token, body); got != want {
		r.t.Errorf("%s %s: got status %d, want %d; klatch:\n%s", method, path, got, want, r.log())
	}
}

// node returns the process ID of the node, which is the child of klatch run that is not the script.
func (r *running) node() (pid int) {
	r.t.Helper()
	testkit.WaitFor(r.t, time.Minute, "a node", func() bool {
		lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", r.cmd.Process.Pid))
		if len(lists) == 0 {
			r.t.Skip("NOT TESTED: signals to the node of klatch run; they need Linux's list of children")
		}
		for _, list := range lists {
			children, _ := os.ReadFile(list)
			for child := range strings.FieldsSeq(string(children)) {
				args, _ := os.ReadFile("/proc/" + child + "/cmdline")
				if strings.Contains(string(args), runNodeCommand) {
					pid, _ = strconv.Atoi(child)
				}
			}
		}
		return pid != 0
	})
	return pid
}
