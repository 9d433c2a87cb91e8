package peers

import (
	"embed"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"text/template"
	"time"
)

//go:embed conf
var files embed.FS

// setting has the values for the templates in conf.
type setting struct {
	Dir    string
	Origin string // host:port
	Port   int    // the port that the cache listens on
	Bytes  int64  // the size of the cache
}

func (s setting) OriginHost() string { host, _, _ := net.SplitHostPort(s.Origin); return host }
func (s setting) OriginPort() string { _, port, _ := net.SplitHostPort(s.Origin); return port }

// recipe says how to start a cache.
type recipe struct {
	program string
	files   []string // templates in conf; command writes them to the directory of the cache
	args    func(s setting) []string
	trims   time.Duration // see Cache.Trims
}

// recipes has all caches except klatch. The keys are the names for [Start].
var recipes = map[string]recipe{
	"nginx": {"nginx", []string{"nginx.conf"}, func(s setting) []string {
		return []string{"-p", s.Dir, "-c", filepath.Join(s.Dir, "nginx.conf"), "-e", filepath.Join(s.Dir, "error.log")}
	}, 11 * time.Second}, // nginx checks its size every ten seconds
	"varnish": {"varnishd", []string{"default.vcl"}, func(s setting) []string {
		return []string{
			"-F", "-a", "127.0.0.1:" + strconv.Itoa(s.Port), "-f", filepath.Join(s.Dir, "default.vcl"), "-n", filepath.Join(s.Dir, "work"),
			"-s", fmt.Sprintf("malloc,%dk", s.Bytes>>10),
			// By default, varnish refuses to store an object if it has to evict more than 50 others for it.
			"-p", "nuke_limit=100000",
		}
	}, 0},
	"trafficserver": {"traffic_server", []string{"runroot.yaml", "records.config", "remap.config", "storage.config", "ip_allow.yaml"}, func(s setting) []string {
		return []string{"--run-root=" + s.Dir}
	}, 0},
}

// command writes the configuration files and returns the command that starts the cache.
func (r recipe) command(s setting) (*exec.Cmd, error) {
	path, err := find(r.program)
	if err != nil {
		return nil, err
	}
	for _, name := range r.files {
		if err := write(name, s); err != nil {
			return nil, err
		}
	}
	return exec.Command(path, r.args(s)...), nil
}

func write(name string, s setting) error {
	text, err := template.ParseFS(files, "conf/"+name)
	if err != nil {
		return err
	}
	file, err := os.Create(filepath.Join(s.Dir, name))
	if err != nil {
		return err
	}
	err = text.Execute(file, s)
	if closed := file.Close(); err == nil {
		err = closed
	}
	return err
}

// find returns the path of a program. It also searches the directories of servers, because PATH may not include them.
func find(program string) (string, error) {
	if path, err := exec.LookPath(program); err == nil {
		return path, nil
	}
	for _, dir := range []string{"/usr/sbin", "/usr/local/sbin"} {
		if path, err := exec.LookPath(filepath.Join(dir, program)); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%w: %s; run make tools", ErrMissing, strings.TrimSpace(program))
}
