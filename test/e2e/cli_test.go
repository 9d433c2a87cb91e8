//go:build e2e

package e2e

import (
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/cmdline"
)

func TestCLIReportsErrorsWithOneLineAndExitCode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("file", "")
	write("junk.db", strings.Repeat("junk", 1000))
	typo := write("typo.yaml", "session:\n  idel: 5m\n")
	broken := write("broken.yaml", "a: [")
	badSecret := write("badsecret", "c2hvcnQ=\n")
	exposed := write("exposed", "x\n")
	if err := os.Chmod(exposed, 0o644); err != nil {
		t.Fatal(err)
	}
	badToken := write("badtoken", "short\n")
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	free := testkit.ReserveAddress(t)
	serve := func(args ...string) []string {
		return cmdline.Override(append([]string{"serve", "--name", "n1", "--http", testkit.ReserveAddress(t),
			"--admin", testkit.ReserveAddress(t), "--gossip", testkit.ReserveAddress(t), "--store", "memory:"},
			args...))
	}

	for name, c := range map[string]struct {
		args    []string
		env     []string
		code    int
		reports []string
	}{
		"unknown command":  {args: []string{"serv"}, code: 2, reports: []string{`unknown command "serv"`, "serve"}},
		"unknown flag":     {args: serve("--nme", "x"), code: 2, reports: []string{"--nme", "--help"}},
		"surplus argument": {args: serve("x"), code: 2, reports: []string{"no arguments"}},
		"missing argument": {args: []string{"session", "get"}, code: 2, reports: []string{"usage:"}},
		"unknown output":   {args: []string{"members", "-o", "yaml"}, code: 2, reports: []string{"text or json"}},
		"bad name":         {args: serve("--name", "A B"), code: 2, reports: []string{"a-z"}},
		"bad address":      {args: serve("--http", "nowhere"), code: 2, reports: []string{"host:port"}},
		"bad duration": {
			args: serve("--session.idle", "soon"), code: 2, reports: []string{"session.idle", "30m"},
		},
		"too short":         {args: serve("--session.idle", "1ms"), code: 2, reports: []string{"1s"}},
		"bad conflict mode": {args: serve("--session.conflict", "x"), code: 2, reports: []string{"merge or strict"}},
		"unknown store": {
			args: serve("--store", "redis://x"), code: 2, reports: []string{"redis", "sqlite:PATH"},
		},
		"key mistyped in file": {
			args: serve("--config", typo), code: 2, reports: []string{`"session.idel"`, `"session.idle"`},
		},
		"file is not YAML": {args: serve("--config", broken), code: 2, reports: []string{broken}},
		"no such file": {
			args: serve("--config", filepath.Join(dir, "none")), code: 2, reports: []string{"no such file"},
		},
		"key mistyped in env": {
			args: serve(), env: []string{"KLATCH_NAEM=x"}, code: 2, reports: []string{"KLATCH_NAEM", "KLATCH_NAME"},
		},
		"exposed http": {
			args: serve("--http", "0.0.0.0:0"), code: 2, reports: []string{"--tls-cert", "--insecure"},
		},
		"secret too short": {
			args: serve("--secret-file", badSecret), code: 2, reports: []string{badSecret, "/dev/urandom"},
		},
		"secret for all": {
			args: serve("--secret-file", exposed), code: 2, reports: []string{"chmod 600 " + exposed},
		},
		"secret in clear text": {
			args: []string{"keyring", "install", badSecret, "--admin", "http://192.0.2.1:7071"}, code: 2,
			reports: []string{"clear text", "https"},
		},
		"no secret to join": {
			args: serve("--join", "klatch.example:7946", "--store", "sqlite:new/klatch.db"), code: 2,
			reports: []string{"scp klatch.example:new/secret new/secret"},
		},
		"no token in the file": {
			args: serve("--api-tokens", badToken), code: 2,
			reports: []string{"api-tokens", "line 1", "klatch token new"},
		},
		"lone certificate": {args: serve("--tls-cert", "x"), code: 2, reports: []string{"tls-key"}},
		"port in use": {
			args: serve("--http", taken.Addr().String()), code: 1,
			reports: []string{"--http " + taken.Addr().String(), "in use"},
		},
		"gossip port in use": {
			args: serve("--gossip", taken.Addr().String()), code: 1, reports: []string{taken.Addr().String(), "in use"},
		},
		"directory is a file": {
			args: serve("--store", "sqlite:file/klatch.db"), code: 1,
			reports: []string{"file/klatch.db", "not writable"},
		},
		"not a database": {
			args: serve("--store", "sqlite:junk.db"), code: 1, reports: []string{"junk.db", "not a klatch store"},
		},
		"seed is no address": {args: serve("--join", "nowhere:x"), code: 2, reports: []string{"host:port"}},
		"no node there": {
			args: []string{"status", "--admin", "http://" + free}, code: 1,
			reports: []string{"no node is listening", "--admin"},
		},
		"no demo there": {args: []string{
			"demo", "kill", "n1", "--base-port", strings.TrimPrefix(free, "127.0.0.1:"),
		}, code: 1, reports: []string{"no demo is running", "klatch demo"}},
		"demo of no nodes":     {args: []string{"demo", "--nodes", "0"}, code: 2, reports: []string{"--nodes 0"}},
		"bench: bad option":    {args: []string{"bench", "sessions", "-t", "0"}, code: 2, reports: []string{"-t 0"}},
		"bench: no node there": {args: []string{"bench", "sessions", "-b", "http://" + free}, code: 1},
	} {
		t.Run(name, func(t *testing.T) {
			code, _, stderr := klatch(t, dir, c.env, c.args...)
			if code != c.code {
				t.Errorf("exit code %d, want %d: %s", code, c.code, stderr)
			}
			for _, text := range c.reports {
				if !strings.Contains(stderr, text) {
					t.Errorf("the message does not contain %q: %s", text, stderr)
				}
			}
			if c.reports != nil && strings.Count(stderr, "\n") != 1 || strings.Contains(stderr, "goroutine") {
				t.Errorf("got more than one line: %s", stderr)
			}
		})
	}
}

func TestSettingsPreferFlagThenEnvironmentThenFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	config := filepath.Join(dir, "klatch.yaml")
	err := os.WriteFile(config, []byte("name: file\ncluster: file\nsession:\n  idle: 1h\njoin: [a:1, b:2]\n"), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	code, stdout, stderr := klatch(t, dir, []string{
		"KLATCH_NAME=env", "KLATCH_CLUSTER=env", "KLATCH_SESSION_MAX_BYTES=5000",
	}, "serve", "--config", config, "--name", "flag", "--print-config")
	if code != 0 {
		t.Fatalf("exit code %d: %s", code, stderr)
	}
	for _, line := range []string{
		"name: flag", "cluster: env", "idle: 1h", "max-bytes: 5000", "absolute: never", "- a:1",
	} {
		if !strings.Contains(stdout, line) {
			t.Errorf("the configuration does not contain %q:\n%s", line, stdout)
		}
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
