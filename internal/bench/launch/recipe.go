package launch

import (
	"context"
	"embed"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"klatch/internal/bench"
	"klatch/internal/sys/secret"
)

// conf has a directory of configuration files for each recipe that needs any.
//
//go:embed conf
var conf embed.FS

// recipe describes how to start one node of a server. The command and the files in conf may contain the placeholders
// of [Group.placeholders].
type recipe struct {
	program string // empty: this executable, whose nodes need a cluster secret
	args    string
	// ready, if not nil, is polled for each node once all nodes accept connections.
	ready func(ctx context.Context, g *Group, node int) error
}

var recipes = map[string]recipe{
	"klatch": {ready: seesAllMembers, args: `serve --name n{node} --proxy {address} --origin http://{origin}
		--http {api} --admin {admin} --gossip {gossip} --join {seed} --store sqlite:{dir}/klatch.db
		--cache.max-bytes {bytes} --cache.max-object-bytes 16MiB --purge-from 127.0.0.1
		--drain-grace 0s --log-level warn`},
	"house": {args: "bench house server {dir}/klatch.db {address} {gossip} {seed}"},

	"nginx": {program: "nginx", args: "-p {dir} -c {dir}/nginx.conf -e {dir}/error.log"},
	// By default, Varnish refuses to store an object that would evict more than 50 others.
	"varnish": {
		program: "varnishd",
		args:    "-F -a {address} -f {dir}/default.vcl -n {dir}/work -s malloc,{bytes} -p nuke_limit=100000",
	},
	"trafficserver": {program: "traffic_server", args: "--run-root={dir}"},

	"pouchdb": {program: "node", args: "{script} --in-memory --no-stdout-logs --host 127.0.0.1 --port {port}"},
}

// Database starts pouchdb-server, which has the API of CouchDB, with an empty in-memory database. bin is the directory
// of the klatch binary, where "make tools" installs it. The caller must call Stop.
func Database(ctx context.Context, bin, name string) (*Group, error) {
	script := filepath.Join(bin, "pouchdb/node_modules/pouchdb-server/bin/pouchdb-server")
	if _, err := os.Stat(script); err != nil {
		return nil, fmt.Errorf("%w: pouchdb-server; run make tools", ErrMissing)
	}
	r := recipes["pouchdb"]
	r.ready = func(ctx context.Context, g *Group, _ int) error {
		url := "http://" + g.Addresses[0] + "/" + name
		_, err := g.client.Send(ctx, bench.Request{Method: http.MethodPut, URL: url})
		return err
	}
	return r.start(ctx, Spec{Name: "pouchdb", script: script})
}

func seesAllMembers(ctx context.Context, g *Group, node int) error {
	var cluster struct{ Members []struct{ State string } }
	url := "http://" + g.address(node, adminPort) + "/v1/cluster"
	if _, err := g.client.Send(ctx, bench.Request{URL: url, JSON: &cluster}); err != nil {
		return err
	}
	ready := 0
	for _, m := range cluster.Members {
		if m.State == "ready" {
			ready++
		}
	}
	if ready != len(g.Addresses) {
		return fmt.Errorf("%d of %d members are ready", ready, len(g.Addresses))
	}
	return nil
}

func (g *Group) placeholders(s Spec, node int) *strings.Replacer {
	// Only caches have an origin.
	originHost, originPort, _ := net.SplitHostPort(s.Origin)
	return strings.NewReplacer(
		"{dir}", g.dir, "{node}", fmt.Sprint(node+1), "{bytes}", fmt.Sprint(s.Bytes), "{script}", s.script,
		"{origin}", s.Origin, "{origin-host}", originHost, "{origin-port}", originPort,
		"{address}", g.address(node, mainPort), "{port}", fmt.Sprint(g.ports.First+node*portsPerNode),
		"{api}", g.address(node, apiPort), "{admin}", g.address(node, adminPort),
		"{gossip}", g.address(node, gossipPort), "{seed}", g.address(0, gossipPort),
	)
}

// command writes the files that a node needs, and returns the command that starts it.
func (r recipe) command(g *Group, s Spec, node int) (*exec.Cmd, error) {
	program, err := r.find()
	if err == nil && r.program == "" {
		_, err = secret.File(filepath.Join(g.dir, secret.FileName)).Make() // nodes look for it beside their store
	}
	if err != nil {
		return nil, err
	}
	expand := g.placeholders(s, node).Replace
	files, _ := fs.Glob(conf, "conf/"+s.Name+"/*") // the pattern is valid, and embedded files are readable
	for _, file := range files {
		text, _ := conf.ReadFile(file)
		err := os.WriteFile(filepath.Join(g.dir, filepath.Base(file)), []byte(expand(string(text))), 0o644)
		if err != nil {
			return nil, err
		}
	}
	var args []string
	for arg := range strings.FieldsSeq(r.args) {
		args = append(args, expand(arg))
	}
	return exec.Command(program, append(args, s.Args...)...), nil
}

// find returns the path of the program. It also searches the sbin directories, which PATH may lack.
func (r recipe) find() (string, error) {
	if r.program == "" {
		return os.Executable()
	}
	for _, dir := range []string{"", "/usr/sbin/", "/usr/local/sbin/"} {
		if path, err := exec.LookPath(dir + r.program); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%w: %s; run make tools", ErrMissing, r.program)
}
