//go:build e2e && linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"go.yaml.in/yaml/v3"
)

// service is a service of a compose file, as far as the test runs it.
type service struct {
	Command     []string
	Environment map[string]string
	Volumes     []string
	Healthcheck struct{ Test []string }
	Image       string
	Restart     string
	MemoryLimit string `yaml:"mem_limit"`
	Logging     struct{ Options map[string]string }
}

// readServices reads a compose file with its defaults.
func readServices(t *testing.T, path string) map[string]service {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	withDefaults := os.Expand(string(text), func(variable string) string {
		_, value, _ := strings.Cut(variable, ":-")
		return value
	})
	var file struct{ Services map[string]service }
	if err := yaml.Unmarshal([]byte(withDefaults), &file); err != nil {
		t.Fatal(err)
	}
	return file.Services
}

// containers runs services nearly as Docker does: each has the file system of the image, which is read-only, its volumes and its
// network, and nothing else.
type containers struct {
	t        *testing.T
	services map[string]service
	image    string // the directory that all have as their root
	volumes  string // has a directory for each volume
	places   map[string]*machine
	running  map[string]*exec.Cmd
}

// inContainer mounts the volumes over the image, and runs a program as the user of the image. The binary of the tests needs the libraries
// of this machine; the one in the image needs none.
const inContainer = `set -e
mount --bind "$IMAGE" "$IMAGE"
for libraries in /lib /lib64; do [ ! -d $libraries ] || mount --bind $libraries "$IMAGE$libraries"; done
for mount in $MOUNTS; do mount --bind "${mount%%:*}" "$IMAGE${mount#*:}"; done
mount -o remount,bind,ro "$IMAGE"
exec env -u IMAGE -u MOUNTS chroot --userspec=65532:65532 "$IMAGE" "$@"`

// command prepares a program in the container of a service.
func (c *containers) command(name string, args ...string) *exec.Cmd {
	c.t.Helper()
	s := c.services[name]
	var mounts []string
	for _, volume := range s.Volumes {
		source, target, _ := strings.Cut(strings.TrimSuffix(volume, ":ro"), ":")
		source = filepath.Join(c.volumes, source)
		if err := os.MkdirAll(filepath.Join(c.image, target), 0o755); err != nil {
			c.t.Fatal(err)
		}
		if _, err := os.Stat(source); err != nil { // Docker gives a new volume the owner that its directory has in the image
			if err := os.Mkdir(source, 0o755); err != nil {
				c.t.Fatal(err)
			}
			if err := os.Chown(source, 65532, 65532); err != nil {
				c.t.Fatal(err)
			}
		}
		mounts = append(mounts, source+":"+target)
	}
	process := exec.Command("unshare", append([]string{"--mount", "--propagation", "private", "sh", "-c", inContainer, "sh"}, args...)...)
	process.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "GODEBUG=netdns=go", "IMAGE=" + c.image, "MOUNTS=" + strings.Join(mounts, " ")}
	for key, value := range s.Environment {
		process.Env = append(process.Env, key+"="+value)
	}
	return process
}

// run runs a program in the container of a service to its end.
func (c *containers) run(name string, args ...string) (output string, err error) {
	process := c.command(name, args...)
	err = c.places[name].space.do(func() error {
		out, err := process.CombinedOutput()
		output = string(out)
		return err
	})
	return output, err
}

// up does what docker compose up does with the services of klatch.
func (c *containers) up() {
	c.t.Helper()
	if out, err := c.run("klatch-init", append([]string{"/klatch"}, c.services["klatch-init"].Command...)...); err != nil {
		c.t.Fatalf("klatch-init: %v\n%s", err, out)
	}
	for _, name := range nodeServices {
		process := c.command(name, "/klatch", "serve")
		log, err := os.Create(filepath.Join(c.volumes, name+".log"))
		if err != nil {
			c.t.Fatal(err)
		}
		process.Stderr = log
		if err := c.places[name].space.do(process.Start); err != nil {
			c.t.Fatal(err)
		}
		log.Close()
		c.running[name] = process
	}
	for _, name := range nodeServices {
		eventually(c.t, func() error {
			if out, err := c.run(name, c.services[name].Healthcheck.Test[1:]...); err != nil {
				return fmt.Errorf("%s is not healthy: %v: %s", name, err, out)
			}
			return nil
		})
	}
}

// down stops all nodes, as docker compose down does.
func (c *containers) down() {
	c.t.Helper()
	for _, process := range c.running {
		_ = process.Process.Signal(syscall.SIGTERM)
	}
	for name, process := range c.running {
		if err := process.Wait(); err != nil {
			c.t.Errorf("%s ended with %v", name, err)
		}
		if c.t.Failed() {
			log, _ := os.ReadFile(filepath.Join(c.volumes, name+".log"))
			c.t.Logf("%s:\n%s", name, log)
		}
	}
	clear(c.running)
}

var nodeServices = []string{"klatch1", "klatch2", "klatch3"}

// TestTheComposeFileFoundsOneClusterAndKeepsItsData runs the commands of docker-compose.yml, with their environment and volumes.
func TestTheComposeFileFoundsOneClusterAndKeepsItsData(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := &containers{
		t: t, services: readServices(t, "../../docker-compose.yml"), image: filepath.Join(dir, "image"), volumes: filepath.Join(dir, "volumes"),
		places: map[string]*machine{}, running: map[string]*exec.Cmd{},
	}
	hosts := "127.0.0.1 localhost\n"
	for i, place := range machines(t) {
		c.places[nodeServices[i]] = place
		hosts += place.address + " klatch\n"
	}
	c.places["klatch-init"] = c.places["klatch1"]
	if err := os.MkdirAll(c.volumes, 0o755); err != nil {
		t.Fatal(err)
	}
	set := exec.Command("sh", "-ec", `mkdir -p "$1/image/etc" "$1/image/run" "$1/image/lib" "$1/image/lib64" "$1/deploy"
cp ../../deploy/secrets.sh "$1/deploy" && "$1/deploy/secrets.sh"
cp -r "$1/deploy/secrets" "$1/image/run/secrets" && chmod 755 "$1/image/run/secrets"
cp "$2" "$1/image/klatch" && chmod 755 "$1/image/klatch"`, "sh", dir, binary)
	if out, err := set.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.WriteFile(filepath.Join(c.image, "etc", "hosts"), []byte(hosts), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.down)

	c.up()
	token, err := os.ReadFile(filepath.Join(c.image, "run", "secrets", "admin_token"))
	if err != nil {
		t.Fatal(err)
	}
	document := func(name string, more ...string) string {
		return c.places[name].space.command(t, "", "curl", append([]string{"-sfS", "-H", "Authorization: Bearer " + strings.TrimSpace(string(token)),
			"http://127.0.0.1:7070/v1/documents/greeting"}, more...)...)
	}
	document("klatch1", "-X", "PUT", "-H", "Content-Type: application/json", "-d", `{"text":"hello"}`)
	anyMayFail := func() {
		t.Helper()
		eventually(t, func() error {
			if out, err := c.run("klatch2", "/klatch", "status"); err != nil || !strings.Contains(out, "any one of them may fail") {
				return fmt.Errorf("klatch status: %v: %s", err, out)
			}
			return nil
		})
	}
	anyMayFail()
	if out, err := c.run("klatch3", "/klatch", "store", "stat"); err != nil || !strings.Contains(out, "document") {
		t.Errorf("klatch store stat beside a node: %v: %s", err, out)
	}

	// The founder loses its volume, and all containers start again with other addresses.
	c.down()
	if err := os.RemoveAll(filepath.Join(c.volumes, "klatch1-data")); err != nil {
		t.Fatal(err)
	}
	first := c.places["klatch1"]
	c.places["klatch1"], c.places["klatch2"], c.places["klatch3"] = c.places["klatch3"], first, c.places["klatch2"]
	c.up()
	for _, name := range nodeServices {
		if got := document(name); !strings.Contains(got, "hello") {
			t.Errorf("%s has lost the document: %s", name, got)
		}
	}
	anyMayFail()

	// A node crashes and never comes back. Without klatch forget, the store would expect it for ten minutes.
	lost := c.running["klatch3"]
	delete(c.running, "klatch3")
	_ = lost.Process.Kill()
	_ = lost.Wait() // returns an error, because the process was killed
	eventually(t, func() error {
		if out, err := c.run("klatch1", "/klatch", "forget", "n3"); err != nil {
			return fmt.Errorf("klatch forget: %v: %s", err, out)
		}
		return nil
	})
	eventually(t, func() error {
		if out, err := c.run("klatch1", "/klatch", "status"); err != nil || strings.Contains(out, "n3") {
			return fmt.Errorf("klatch status after klatch forget n3: %v: %s", err, out)
		}
		return nil
	})
}

// TestTheComposeFilesHaveNoWrongSetting lets klatch check the environment of each node, with and without Couchbase.
func TestTheComposeFilesHaveNoWrongSetting(t *testing.T) {
	t.Parallel()
	nodes, couchbase := readServices(t, "../../docker-compose.yml"), readServices(t, "../../deploy/couchbase/compose.yml")
	for _, name := range append(slices.Clone(nodeServices), "klatch-extra") {
		if len(couchbase[name].Environment) == 0 {
			t.Errorf("%s does not use Couchbase", name)
		}
		for _, services := range []map[string]service{nil, couchbase} {
			process := exec.Command(binary, "serve", "--print-config")
			for _, from := range []map[string]string{nodes[name].Environment, services[name].Environment} {
				for key, value := range from {
					process.Env = append(process.Env, key+"="+value) // the last one counts
				}
			}
			if out, err := process.CombinedOutput(); err != nil {
				t.Errorf("%s: %v: %s", name, err, out)
			}
		}
	}
}

func TestTheComposeFilesPinLimitAndCheckEachService(t *testing.T) {
	t.Parallel()
	pinned := regexp.MustCompile(`^klatch:|:.*\d+\.\d+\.\d+`)
	for _, path := range []string{"docker-compose.yml", "deploy/couchbase/compose.yml"} {
		for name, s := range readServices(t, "../../"+path) {
			if s.Image == "" { // it only adds to a service of the first file
				continue
			}
			if !pinned.MatchString(s.Image) {
				t.Errorf("%s: %s is not a patch release", name, s.Image)
			}
			if s.MemoryLimit == "" || s.Logging.Options["max-size"] == "" {
				t.Errorf("%s has no limit for its memory or its log", name)
			}
			if s.Restart != "no" && len(s.Healthcheck.Test) == 0 {
				t.Errorf("%s has no health check", name)
			}
			for _, volume := range s.Volumes {
				if source, _, _ := strings.Cut(volume, ":"); strings.HasPrefix(source, "./") {
					if _, err := os.Stat("../../" + source); err != nil {
						t.Errorf("%s: Docker would mount an empty directory: %v", name, err)
					}
				}
			}
		}
	}
}
