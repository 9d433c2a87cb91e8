//go:build e2e

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// TestCLIScripts runs the scripts in testdata/script.
func TestCLIScripts(t *testing.T) {
	t.Parallel()
	inUse, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { inUse.Close() })
	vars := []string{
		"PATH=" + filepath.Dir(binary(t)) + ":" + os.Getenv("PATH"),
		"IN_USE=" + inUse.Addr().String(),
		"CLOSED_PORT=" + strconv.Itoa(testkit.ReservePorts(t, 1)),
	}
	testscript.Run(t, testscript.Params{
		Dir:  "testdata/script",
		Cmds: map[string]func(*testscript.TestScript, bool, []string){"status": scriptStatus, "fails": scriptFails},
		Setup: func(env *testscript.Env) error {
			env.Vars = append(env.Vars, vars...)
			return nil
		},
	})
}

// scriptStatus implements "status STATUS COMMAND...": the command must fail with that exit status.
func scriptStatus(script *testscript.TestScript, _ bool, args []string) {
	err := script.Exec(args[1], args[2:]...)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || strconv.Itoa(exit.ExitCode()) != args[0] {
		script.Fatalf("got %v, want exit status %s", err, args[0])
	}
}

// scriptFails implements "fails STATUS PATTERN COMMAND...": the command must fail with that exit status, and with a
// one-line message that matches the pattern.
func scriptFails(script *testscript.TestScript, _ bool, args []string) {
	status, pattern, command := args[0], args[1], args[2:]
	scriptStatus(script, false, append([]string{status}, command...))
	got := script.ReadFile("stderr")
	if strings.Count(got, "\n") != 1 || !regexp.MustCompile(pattern).MatchString(got) {
		script.Fatalf("stderr = %q, want one line that matches %q", got, pattern)
	}
}

func TestServeExplainsLowFileLimit(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"12", "20", "40"} {
		command := exec.CommandContext(t.Context(), "sh",
			"-c", "ulimit -n "+limit+` && exec "$0" serve --http 127.0.0.1:0 --admin 127.0.0.1:0 --gossip 127.0.0.1:0`,
			binary(t))
		command.Dir = t.TempDir()
		out, err := command.CombinedOutput()
		if err == nil || !strings.Contains(string(out), "LimitNOFILE") || strings.Contains(string(out), "permission") ||
			strings.Count(string(out), "\n") != 1 {
			t.Errorf("limit %s: %v, %s", limit, err, out)
		}
	}
}

func TestServeToleratesDeadSeed(t *testing.T) {
	t.Parallel()
	n := startNodes(t, 1, "--join", testkit.ReserveAddress(t))[0]
	n.create(`{}`)
	if log := n.Log(); strings.Count(log, "cannot join the seed") != 1 {
		t.Errorf("want one line about the seed in the log:\n%s", log)
	}
}

func TestCLIOperatorCommands(t *testing.T) {
	t.Parallel()
	cluster := startNodes(t, 2)
	admin := []string{"--admin", "http://" + cluster[0].Admin}
	run := func(args ...string) string {
		t.Helper()
		code, stdout, stderr := klatch(t, t.TempDir(), nil, append(args, admin...)...)
		if code != 0 {
			t.Fatalf("%v: exit code %d: %s", args, code, stderr)
		}
		return stdout
	}
	_, created := cluster[1].create(`{"x":1}`)
	for _, c := range []struct {
		args    []string
		reports string
	}{
		{[]string{"status"}, "members of its cluster: 2"},
		{[]string{"members"}, "n2"},
		{[]string{"timeline"}, "n1 joined"},
		{[]string{"session", "get", created.session.ID}, `"x": 1`},
		{[]string{"join", cluster[1].Gossip}, "joined"},
		{[]string{"session", "delete", created.session.ID}, "deleted"},
	} {
		if out := run(c.args...); !strings.Contains(out, c.reports) {
			t.Errorf("%v printed %s", c.args, out)
		}
		if out := run(append(c.args, "-o", "json")...); !json.Valid([]byte(out)) {
			t.Errorf("%v -o json printed %s", c.args, out)
		}
	}
	cluster[1].do("GET", "/v1/sessions/"+created.session.ID, "", notFound)
	run("drain")
	check(t, cluster[0].Wait())
	cluster[1].WaitMembers(1)
}

func TestCLICountsSessionsAndListsUsers(t *testing.T) {
	t.Parallel()
	for want, store := range map[string]string{
		"Sessions: about 3, counted": testcluster.SQLite(t),
		"Sessions: about 3 in use":   testcluster.StartCouchbase(t).URL,
	} {
		all := launchNodes(t, 2, store)
		all.waitHealthy()
		for i, body := range []string{`{}`, `{"user":"ann@shop.example"}`, `{"user":"bob"}`} {
			all[i%2].do("POST", "/v1/sessions", body, []int{http.StatusCreated})
		}
		_, users, stderr := all[0].command("user", "list", "ann")
		if !strings.Contains(users, "ann@shop.example") || strings.Contains(users, "bob") {
			t.Errorf("user list ann on %s = %s%s, want only ann@shop.example", store, users, stderr)
		}
		testcluster.Eventually(t, func() error {
			if _, status, _ := all[1].command("status"); !strings.Contains(status, want) {
				return fmt.Errorf("status = %s, want %q", status, want)
			}
			return nil
		})
	}
}

func TestCLIControlsANodeByName(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 3)
	run := func(want string, args ...string) {
		t.Helper()
		if code, stdout, stderr := all[0].command(args...); code != 0 || !strings.Contains(stdout, want) {
			t.Fatalf("%v: exit code %d: %s%s, want %q", args, code, stdout, stderr, want)
		}
	}
	run("node n1 logs at level error", "log-level", "error")
	run("node n2 logs at level debug", "log-level", "debug", "n2")
	run("joined", "join", all[1].Gossip) // memberlist logs each connection
	testcluster.Eventually(t, func() error {
		if !strings.Contains(all[1].Log(), "\tdebug\t") || !strings.Contains(all[0].Log(), `"log_level": "debug"`) {
			return errors.New("want a debug line from n2, and an audit line from n1")
		}
		return nil
	})
	run("the level was info", "log-level", "info", "n3")

	run("node n3 is leaving", "drain", "n3")
	check(t, all[2].Wait())
	run("node n2 is leaving", "drain", "n2", "--now")
	check(t, all[1].Wait())
	run("node n1 is ready", "health")
}

func TestCLIShowsCrashOfAnotherNode(t *testing.T) {
	t.Parallel()
	all := startNodes(t, 2)
	all[1].Kill()
	want := regexp.MustCompile(`(?s)n2: it crashed or is partitioned.*node n1 is`)
	testcluster.Eventually(t, func() error {
		if _, stdout, stderr := all[0].command("status"); !want.MatchString(stdout + stderr) {
			return fmt.Errorf("status = %s%s, want a match for %q", stdout, stderr, want)
		}
		return nil
	})
}
