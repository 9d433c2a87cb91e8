package main

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"klatch/internal/access"
	"klatch/internal/secret"
	"klatch/internal/testkit"
)

const (
	inMemory    = "--store=memory:"
	document    = "/v1/documents/note"
	longSecret  = "KLATCH_SECRET=0123456789abcdef0123456789abcdef"
	untilSignal = `echo armed; while :; do sleep 1 & wait; done`
)

func TestRunPassesInputArgumentsAndStatus(t *testing.T) {
	m := newMachine(t, "KLATCH_CACHE_ENABLED=true", "KLATCH_NODES=http://elsewhere")
	script := greeting + `read line; echo "$line $0 $1 $KLATCH_CACHE_ENABLED $KLATCH_DISCOVERY"; exit 7`
	r := m.startCommand(m.command("run", inMemory, "sh", "-c", script, "--store", "two words"))
	r.wantCall(200, "GET", "/readyz", "", "")
	fmt.Fprintln(r.stdin, "typed")
	r.wantEnd("typed --store two words true false\n", "exit status 7")
	if left, _ := filepath.Glob(m.dir + "/*/*"); r.log() != "" || len(left) > 0 {
		t.Errorf("got the messages %q and the files %q, want none", r.log(), left)
	}
}

func TestRunKeepsTwoNodesApartAndInOneCluster(t *testing.T) {
	m := newMachine(t, "KLATCH_STORE=sqlite:data/klatch.db")
	first := m.start("read line")
	if out, status := m.klatch("status"); status != 0 || !strings.Contains(out, "members of its cluster: 1") {
		t.Errorf("klatch status: got %d, %q, want the only node", status, out)
	}
	second := m.start(`"$KLATCH" status | grep -o 'cluster: 2'; read line; true`)
	second.wantLine("cluster: 2")
	first.wantCall(401, "PUT", document, "", "{}")
	first.wantCall(401, "PUT", document, second.token, "{}")
	first.wantCall(201, "PUT", document, first.token, "{}")
	second.wantCall(200, "GET", document, second.token, "")

	files, _ := filepath.Glob(m.dir + "/klatch-run-*/*")
	if out, status := m.klatch("status"); len(files) != 2 || status != 2 || !strings.Contains(out, "several nodes") {
		t.Fatalf("klatch status with %q: got %d, %q, want to be asked for a node", files, status, out)
	}
	for _, file := range files {
		if info, err := os.Stat(file); err != nil || info.Mode() != 0o600 {
			t.Errorf("%s: got %v, %v, want a private file", file, info, err)
		}
		address := strings.TrimSuffix(filepath.Base(file), ".token")
		if out, status := m.klatch("status", "--admin", address); status != 0 {
			t.Errorf("klatch status for %s: got %d, %q, want success", file, status, out)
		}
	}
	second.stdin.Close()
	second.wantEnd("", "exit status 0")
	testkit.Eventually(t, time.Minute, func() error {
		if out, _ := m.klatch("status"); !strings.Contains(out, "cluster: 1") || strings.Contains(out, "failed") {
			return fmt.Errorf("got %q, want one member and no failed one", out)
		}
		return nil
	})
}

func TestRunAlsoAcceptsTheTokensOfAFile(t *testing.T) {
	m := newMachine(t)
	token, line, _ := access.NewToken("reports", "read")
	if err := os.WriteFile(m.dir+"/tokens", []byte(line), 0o600); err != nil {
		t.Fatal(err)
	}
	r := m.start("read line", inMemory, "--api-tokens", "tokens")
	r.wantCall(201, "PUT", document, r.token, "{}")
	r.wantCall(200, "GET", document, token, "")
}

func TestRunWritesNoTokenWhereOthersCanRead(t *testing.T) {
	m := newMachine(t)
	shared := fmt.Sprintf("%s/klatch-run-%d", m.dir, os.Getuid())
	if err := os.Mkdir(shared, 0o700); err != nil || os.Chmod(shared, 0o755) != nil {
		t.Fatal(err)
	}
	r := m.start("read line", inMemory)
	if files, _ := os.ReadDir(shared); len(files) > 0 || !strings.Contains(r.log(), "not a private directory") {
		t.Errorf("got the files %v and the message %q, want only a warning", files, r.log())
	}
}

func TestRunForwardsSignalsAndStopsTheNodeLast(t *testing.T) {
	r := newMachine(t).start(`trap 'echo HUP' HUP; trap 'echo USR1' USR1; trap 'echo INT' INT
		trap 'echo TERM; read line; exit 3' TERM; `+untilSignal, inMemory)
	r.wantLine("armed")
	r.cmd.Process.Signal(syscall.SIGUSR1)
	r.wantLine("USR1")
	r.cmd.Process.Signal(syscall.SIGINT)
	r.wantLine("INT")
	syscall.Kill(r.node(), syscall.SIGTERM) // as systemd does
	syscall.Kill(-r.cmd.Process.Pid, syscall.SIGTERM)
	r.wantLine("TERM")
	r.wantCall(201, "PUT", document, r.token, "{}")
	r.wantCall(200, "GET", "/readyz", "", "")
	r.stdin.Close()
	r.wantEnd("", "exit status 3")
	if r.log() != "" {
		t.Errorf("got the messages %q, want none", r.log())
	}
}

func TestRunForwardsJobControlSignalsWithoutATerminal(t *testing.T) {
	const traps = `for name in TTIN TTOU TSTP CONT; do trap "echo $name" $name; done; `
	r := newMachine(t).start(traps+untilSignal, inMemory)
	r.wantLine("armed")
	for _, sig := range []syscall.Signal{syscall.SIGTTIN, syscall.SIGTTOU, syscall.SIGTSTP, syscall.SIGCONT} {
		r.cmd.Process.Signal(sig)
		r.wantLine(strings.TrimPrefix(unix.SignalName(sig), "SIG"))
	}
}

func TestRunPassesOnTheSocketsOfSystemd(t *testing.T) {
	m := newMachine(t, "LISTEN_FDS=1")
	for pid, want := range map[string]string{"$$": "two words: own", "1": "two words: 1"} {
		cmd := m.command("run", inMemory, "sh", "-c",
			greeting+`[ $LISTEN_PID = $$ ] && LISTEN_PID=own; echo "$0: $LISTEN_PID" >&3`, "two words")
		cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", "LISTEN_PID=" + pid + ` exec "$@" 3>&1`, "sh"},
			cmd.Args...)
		m.startCommand(cmd).wantEnd(want+"\n", "exit status 0")
	}
}

func TestRunEndsAsAKilledCommandHas(t *testing.T) {
	m := newMachine(t)
	m.start("kill -TERM $$", inMemory).wantEnd("", "signal: terminated")
	m.start("kill -KILL $$", inMemory).wantEnd("", "exit status 137")
}

func TestRunLetsLeftoversFinishBeforeTheNodeStops(t *testing.T) {
	script := `exec 4<&0; (trap 'echo TERM; read line <&4; exit' TERM; ` + untilSignal + `) & wait`
	r := newMachine(t).start(script, inMemory)
	r.wantLine("armed")
	r.cmd.Process.Signal(syscall.SIGTERM)
	r.wantLine("TERM")
	r.wantCall(201, "PUT", document, r.token, "{}")
	r.stdin.Close()
	r.wantEnd("", "signal: terminated")
}

func TestRunLeavesNothingAfterSIGKILL(t *testing.T) {
	m := newMachine(t)
	r := m.start(withChild, inMemory)
	r.waitUntilGuarded()
	r.wantCall(200, "GET", "/readyz", "", "")
	r.cmd.Process.Kill()
	r.wantEnd("", "signal: killed")
	if left, _ := filepath.Glob(m.dir + "/*/*"); len(left) > 0 {
		t.Errorf("got the files %q, want none", left)
	}
}

func TestRunRestartsAFailedNodeAtItsAddress(t *testing.T) {
	r := newMachine(t).start("sleep 1000 & wait", "--store=sqlite:klatch.db")
	r.wantCall(201, "PUT", document, r.token, "{}")
	failed := r.node()
	syscall.Kill(failed, syscall.SIGKILL)
	testkit.WaitFor(t, time.Minute, "a report", func() bool { return strings.Contains(r.log(), "starting it again") })
	r.wantCall(200, "GET", document, r.token, "") // it waits for the new node
	if r.node() == failed {
		t.Error("got the same process, want a new node")
	}
	r.cmd.Process.Kill() // the new node knows the command too
	r.wantEnd("", "signal: killed")
}

func TestRunStartsTheCommandWhileTheStoreIsDown(t *testing.T) {
	m := newMachine(t, longSecret, "KLATCH_STORE=postgres://ann:hunter2@"+testkit.ReserveAddress(t)+"/shop?pool=5")
	r := m.start("read line; true")
	r.wantCall(503, "GET", "/readyz", "", "")
	r.stdin.Close()
	r.wantEnd("", "exit status 0")
	if log := r.log(); !strings.Contains(log, "unreachable") || strings.Contains(log, "hunter2") {
		t.Errorf("got the log %q, want the outage without the password", log)
	}
}

func TestRunRefusesToRotateTheSecretOfAVariable(t *testing.T) {
	m := newMachine(t, longSecret)
	m.start("read line", inMemory)
	os.WriteFile(m.dir+"/new", []byte(secret.New().Encode()), 0o600)
	before, _ := m.klatch("keyring", "list")
	secrets, _ := secret.Variable(strings.TrimPrefix(longSecret, "KLATCH_SECRET=")).Load()
	out, status := m.klatch("keyring", "install", "new")
	if status == 0 || !strings.Contains(out, "change it there") {
		t.Errorf("got %d, %q, want advice to change the variable", status, out)
	}
	if after, _ := m.klatch("keyring", "list"); after != before || !strings.Contains(after, secrets[0].Fingerprint()) {
		t.Errorf("got the secrets %q, want only that of the variable, as in %q", after, before)
	}
}

func TestRunGivesOneErrorAndStartsNothing(t *testing.T) {
	m := newMachine(t)
	taken, err := net.Listen("tcp", anyLoopbackPort)
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	os.WriteFile(m.dir+"/text", nil, 0o600)
	os.WriteFile(m.dir+"/windows.sh", []byte("#!/bin/sh\r\necho started\r\n"), 0o700)
	const postgres = "KLATCH_STORE=postgres://ann:hunter2@127.0.0.1:1/shop"
	for _, c := range []struct {
		env, args string
		status    int
		want      string
	}{
		{"", "", 2, "name the command"},
		{"", "-- gunicron", 127, `there is no command "gunicron"`},
		{"", "./text", 126, "not an executable file"},
		{"", "--store memory: ./windows.sh", 126, "Windows line ending"},
		{"", "--memory 1GB echo", 2, "--memory"},
		{"", "--stor memory: echo", 2, "--store"},
		{"KLATCH_MEMROY=1GiB", "echo", 2, "KLATCH_MEMORY"},
		{"KLATCH_STORE=", "echo", 2, "--store"},
		{"KLATCH_STORE=mysql://ann:hunter2@db/shop", "echo", 2, `no driver for "mysql"`},
		{`KLATCH_STORE="postgres://ann:hunter2@127.0.0.1:1/shop"`, "echo", 2, "begins with a quote"},
		{"KLATCH_STORE=$DATABASE_URL", "echo", 2, "nothing has expanded"},
		{"", "--store postgres://ann:hunter2@db/shop echo", 2, "put the whole URL in KLATCH_STORE"},
		{postgres, "echo", 2, "KLATCH_SECRET is not set"},
		{postgres + " KLATCH_SECRET=hunter2", "echo", 2, "KLATCH_SECRET needs at least 32"},
		{postgres + " KLATCH_STORE_PASSWORD=other " + longSecret, "echo", 2, "keep one"},
		{postgres, "--secret-file secret echo", 2, "secret does not exist"},
		{longSecret, "--secret-file text echo", 2, "keep one"},
		{"", "--http= echo", 2, "--http is empty"},
		{"", "--http " + taken.Addr().String() + " echo", 1, "in use"},
		{"", "--config /dev/null echo", 2, "regular file"},
		{"", "--store memory: --api-tokens missing echo", 2, "--api-tokens"},
	} {
		out, status := m.with(strings.Fields(c.env)...).klatch(strings.Fields("run " + c.args)...)
		isOneLine := strings.Count(out, "\n") == 1
		if status != c.status || !isOneLine || !strings.Contains(out, c.want) || strings.Contains(out, "hunter2") {
			t.Errorf("%s klatch run %s: got %d, %q, want %d and one line with %q",
				c.env, c.args, status, out, c.status, c.want)
		}
	}
	if files, _ := filepath.Glob(m.dir + "/*/*"); len(files) > 0 {
		t.Errorf("got the files %q, want none", files)
	}
}

// Spring reads a property such as klatch.lock-paths from KLATCH_LOCKPATHS or KLATCH_LOCK_PATHS.
func TestRunLeavesOnlyTheStartersVariablesToTheCommand(t *testing.T) {
	var metadata struct{ Properties []struct{ Name string } }
	text, err := os.ReadFile("../../clients/java/src/main/resources/META-INF/spring-configuration-metadata.json")
	if err != nil || json.Unmarshal(text, &metadata) != nil || len(metadata.Properties) == 0 {
		t.Fatalf("got no properties: %v", err)
	}
	for _, p := range metadata.Properties {
		name := strings.ToUpper(strings.NewReplacer(".", "_", "-", "").Replace(p.Name))
		isShared := strings.Contains("KLATCH_NODES KLATCH_TOKEN KLATCH_CA KLATCH_DISCOVERY", name)
		if strings.HasPrefix(name, "KLATCH_") && !isShared && !applicationVariable.MatchString(name) {
			t.Errorf("the node would refuse %s, want it in applicationVariable", name)
		}
	}
	for _, s := range schema().Settings() {
		name := strings.ToUpper(strings.NewReplacer(".", "_", "-", "_").Replace("klatch." + s.Key))
		if applicationVariable.MatchString(name) {
			t.Errorf("the node would not get %s, want it not to match applicationVariable", name)
		}
	}
}
