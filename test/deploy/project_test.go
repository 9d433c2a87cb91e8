//go:build linux

package deploy

import (
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"klatch/internal/testkit"
)

// project emulates docker compose, with processes in place of containers. A container that exits fails the test instead
// of being restarted.
type project struct {
	t          *testing.T
	dir        string
	network    *network
	containers []*container
	reversed   bool // start containers in reverse order, which changes their addresses
}

func newProject(t *testing.T) *project {
	t.Helper()
	if os.Getenv(isolatedEnv) == "" {
		testkit.Unavailable(t, "cannot create namespaces; run as root")
	}
	for _, program := range []string{"ip", "nsenter", "haproxy", "wget"} {
		testkit.Program(t, program)
	}
	p := &project{t: t, dir: t.TempDir(), network: newNetwork(t)}
	t.Cleanup(func() {
		for _, c := range p.containers {
			c.kill()
		}
		if t.Failed() {
			t.Log(p.logs())
		}
	})
	return p
}

func (p *project) volume(name string) string { return filepath.Join(p.dir, "volumes", name) }

// logs returns the output of all containers, including removed ones.
func (p *project) logs() string {
	var all strings.Builder
	paths, _ := filepath.Glob(filepath.Join(p.dir, "*.log")) // the pattern is valid
	for _, path := range paths {
		text, _ := os.ReadFile(path)
		all.WriteString("\n==== " + filepath.Base(path) + "\n" + string(text))
	}
	return all.String()
}

// of returns the containers of a service.
func (p *project) of(name string) []*container {
	return slices.DeleteFunc(slices.Clone(p.containers), func(c *container) bool { return c.name != name })
}

// up emulates docker compose up --wait.
func (p *project) up(services map[string]service) {
	p.t.Helper()
	var obsolete []*container
	names := slices.Sorted(maps.Keys(services))
	if p.reversed {
		slices.Reverse(names)
	}
	for _, name := range names {
		s, scale, kept := services[name], 1, 0
		if s.Scale != nil {
			scale, s.Scale = *s.Scale, nil
		}
		for _, c := range p.of(name) {
			if kept < scale && reflect.DeepEqual(c.service, s) {
				kept++
			} else {
				obsolete = append(obsolete, c)
			}
		}
		for range scale - kept {
			p.containers = append(p.containers, p.create(name, s))
		}
	}
	p.remove(obsolete)
	started := map[string]bool{}
	var start func(name string)
	start = func(name string) {
		if started[name] {
			return
		}
		started[name] = true
		for _, dependency := range names {
			if on, ok := services[name].DependsOn[dependency]; ok {
				start(dependency)
				if on.Condition == "service_completed_successfully" {
					p.of(dependency)[0].wait()
				}
			}
		}
		for _, c := range p.of(name) {
			if !c.running() {
				c.start()
			}
		}
	}
	for _, name := range names {
		start(name)
	}
	p.awaitHealthy()
}

func (p *project) awaitHealthy() {
	p.t.Helper()
	for _, c := range p.containers {
		if c.service.Restart == "no" {
			c.wait()
			continue
		}
		testkit.Eventually(p.t, maxWait, func() error {
			if !c.running() {
				p.t.Fatalf("%s has exited: %v", c.name, c.process.ProcessState)
			}
			_, err := output(c.command(c.service.Healthcheck.Test[1:]...))
			return err
		})
	}
}

// restart emulates docker compose restart, which ignores depends_on and reruns one-shot containers.
func (p *project) restart() {
	p.t.Helper()
	stopped := make(chan *container, len(p.containers))
	for _, c := range p.containers {
		go func() {
			c.stop()
			stopped <- c
		}()
	}
	for range p.containers {
		(<-stopped).start()
	}
	p.awaitHealthy()
}

// down emulates docker compose down.
func (p *project) down() { p.remove(slices.Clone(p.containers)) }

func (p *project) remove(containers []*container) {
	var stopping sync.WaitGroup
	for _, c := range containers {
		stopping.Go(c.stop)
	}
	stopping.Wait()
	p.containers = slices.DeleteFunc(p.containers, func(c *container) bool { return slices.Contains(containers, c) })
}

// exec emulates docker compose exec. The first word of line is the service.
func (p *project) exec(line string) (string, error) {
	words := strings.Fields(line)
	out, err := output(p.of(words[0])[0].command(words[1:]...))
	return strings.TrimSpace(out), err
}
