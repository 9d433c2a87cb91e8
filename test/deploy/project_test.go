//go:build e2e

package deploy

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// project is docker-compose.yml on a Docker engine, with its own name and ports. It ignores .env.
type project struct {
	t      *testing.T
	name   string
	image  string // of the nodes
	env    []string
	urls   map[string]string // by the variable that sets the port
	killed []string          // IDs of the containers that the test has killed
	logs   strings.Builder   // output of the containers that down has removed
}

// composeVariable matches the user's variables that would change the project.
var composeVariable = regexp.MustCompile(`^(COMPOSE_\w+|KLATCH_\w+|APP|APP_\w+|ORIGIN|BIND|NODE_MEMORY)=`)

const portVariables = "PORT STICKY_PORT API_PORT CONSOLE_PORT REDIS_PORT PROMETHEUS_PORT GRAFANA_PORT"

// newProject returns a project that uses the image klatch:version. It is removed when the test ends.
func newProject(t *testing.T, version string) *project {
	t.Helper()
	p := &project{
		t:     t,
		name:  "klatch-" + uniqueName(),
		image: "klatch:" + version,
		env:   slices.DeleteFunc(os.Environ(), composeVariable.MatchString),
		urls:  map[string]string{},
	}
	p.setenv("KLATCH_VERSION=" + version)
	for _, name := range strings.Fields(portVariables) {
		port := testkit.ReservePorts(t, 1)
		p.setenv(fmt.Sprintf("%s=%d", name, port))
		p.urls[name] = fmt.Sprintf("http://127.0.0.1:%d", port)
	}
	t.Cleanup(func() { p.compose("down", "--volumes", "--timeout", "0") })
	t.Cleanup(func() {
		if t.Failed() {
			p.logContainers()
		}
	})
	p.watchExits()
	return p
}

func uniqueName() string { return "test-" + strings.ToLower(rand.Text()[:8]) }

// setenv sets variables, given as NAME=value, for all later Compose commands.
func (p *project) setenv(variables ...string) { p.env = append(p.env, variables...) }

// useTestPage replaces the shop with the nodes' test page, which needs no further containers.
func (p *project) useTestPage() {
	p.setenv("COMPOSE_FILE=docker-compose.yml:test/deploy/testdata/testpage.yml",
		"APP="+p.image, "APP_SERVERS=0", "APP_PORT=7072")
}

// logContainers logs the output of the containers and of their last health checks.
func (p *project) logContainers() {
	p.t.Log(p.logs.String(), p.compose("logs"))
	for id := range strings.FieldsSeq(p.compose("ps", "--quiet")) {
		p.t.Log(docker(p.t, "inspect", "--format", "{{.Name}} {{json .State}}", id))
	}
}

// watchExits fails the test if a container exits with an error, unless the test has killed it. Otherwise Docker would
// hide a crash by restarting the container, and a shutdown that exceeds the grace period by killing it.
func (p *project) watchExits() {
	var exits strings.Builder
	events := exec.CommandContext(p.t.Context(), "docker", "events",
		"--filter", "event=die", "--filter", "label=com.docker.compose.project="+p.name,
		"--format", "{{.Actor.ID}} {{.Actor.Attributes.name}} {{.Actor.Attributes.exitCode}}")
	events.Stdout = &exits
	check(p.t, events.Start())
	p.t.Cleanup(func() {
		_ = events.Wait() // killed by the context
		if exits.Len() == 0 {
			p.t.Error("docker events reported no exit, want at least that of klatch-init")
		}
		for line := range strings.Lines(exits.String()) {
			var id, name, status string
			_, err := fmt.Sscan(line, &id, &name, &status)
			check(p.t, err)
			stopped := status == "143" && strings.Contains(name, "-app-") // how a JVM exits after SIGTERM
			if status != "0" && !stopped && !slices.Contains(p.killed, id) {
				p.t.Errorf("%s exited with status %s, want 0", name, status)
			}
		}
	})
}

// command returns a docker compose command.
func (p *project) command(args ...string) *exec.Cmd {
	cmd := exec.Command("docker", "compose", "--project-name", p.name, "--env-file", os.DevNull)
	cmd.Args = append(cmd.Args, args...)
	cmd.Dir = repository
	cmd.Env = p.env
	return cmd
}

// compose runs docker compose, which must succeed, and returns its output.
func (p *project) compose(args ...string) string {
	p.t.Helper()
	start := time.Now()
	out, err := output(p.command(args...))
	check(p.t, err)
	p.t.Logf("docker compose %s (%.1fs)", strings.Join(args, " "), time.Since(start).Seconds())
	return out
}

// docker runs docker, which must succeed, and returns its output without the final newline.
func docker(t *testing.T, args ...string) string {
	t.Helper()
	out, err := output(exec.Command("docker", args...))
	check(t, err)
	return strings.TrimSpace(out)
}

// exec runs a command in a container. The first word of line is the service.
func (p *project) exec(line string) (string, error) {
	out, err := output(p.command(strings.Fields("exec -T " + line)...))
	return strings.TrimSpace(out), err
}

// up starts the services and waits until they are healthy.
func (p *project) up(args ...string) {
	p.t.Helper()
	p.compose(append([]string{"up", "--wait"}, args...)...)
}

// upInOrder is like up, but starts the given services first. Docker assigns addresses in that order.
func (p *project) upInOrder(services ...string) {
	p.t.Helper()
	p.compose("up", "--detach", services[0])
	for _, name := range services[1:] {
		p.compose("up", "--detach", "--no-deps", name)
	}
	p.up()
}

// down removes the containers, and keeps their logs.
func (p *project) down(args ...string) {
	p.t.Helper()
	p.compose("stop")
	p.logs.WriteString(p.compose("logs"))
	p.compose(append([]string{"down"}, args...)...)
}

// kill kills the containers of the given services, or all containers.
func (p *project) kill(services ...string) {
	p.t.Helper()
	p.killContainers(strings.Fields(p.compose(append([]string{"ps", "--quiet"}, services...)...))...)
}

// killContainers kills the containers with the given full IDs.
func (p *project) killContainers(ids ...string) {
	p.t.Helper()
	p.killed = append(p.killed, ids...)
	docker(p.t, append([]string{"kill"}, ids...)...)
}

// container returns the name of a service's first container.
func (p *project) container(service string) string { return p.name + "-" + service + "-1" }

// endpoint returns a field of a service's network settings, such as IPAddress.
func (p *project) endpoint(service, field string) string {
	p.t.Helper()
	format := "{{range .NetworkSettings.Networks}}{{." + field + "}}{{end}}"
	return docker(p.t, "inspect", "--format", format, p.container(service))
}

// eventually is like [testkit.Eventually] with long pauses, since many attempts start a process in a container.
func eventually(t *testing.T, attempt func() error) {
	t.Helper()
	testkit.Eventually(t, 2*time.Minute, func() error {
		err := attempt()
		if err != nil {
			time.Sleep(500 * time.Millisecond)
		}
		return err
	})
}
