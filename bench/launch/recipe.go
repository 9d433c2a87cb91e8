package launch

import (
	"context"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"klatch/internal/loadgen"
	"klatch/internal/secret"
)

// conf has a directory of configuration files for each recipe that needs any.
//
//go:embed conf
var conf embed.FS

// recipe describes how to start one node of a server. The command and the files in conf may contain the placeholders
// that [Group.command] expands.
type recipe struct {
	program string // empty: this executable, whose nodes need a cluster secret
	args    string
}

var recipes = map[string]recipe{
	"klatch": {args: `serve --name n{node} --proxy {address} --origin http://{origin}
		--http {api} --admin {admin} --gossip {gossip} --join {seed} --store sqlite:{dir}/klatch.db
		--cache.max-bytes {bytes} --cache.max-object-bytes 16MiB --purge-from 127.0.0.1
		--drain-grace 0s --log.level warn`},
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

// Database is like [Start] for pouchdb-server, which has the API of CouchDB, with an empty in-memory database. bin is
// the directory of the klatch binary, where "make tools" installs it.
func Database(r *loadgen.Runner, bin, name string) (address string) {
	script := filepath.Join(bin, "pouchdb/node_modules/pouchdb-server/bin/pouchdb-server")
	if _, err := os.Stat(script); err != nil {
		r.Check(fmt.Errorf("pouchdb-server is not installed; run make tools: %w", err))
	}
	g := Start(r, Spec{Name: "pouchdb", script: script})
	address = g.Addresses[0]
	g.await(0, func(ctx context.Context, _ int) error {
		_, err := r.Try(ctx, loadgen.Request{Method: http.MethodPut, URL: "http://" + address + "/" + name})
		return err
	})
	return address
}

func (g *Group) seesAllMembers(ctx context.Context, node int) error {
	var cluster struct{ Members []struct{ State string } }
	url := "http://" + g.address(node, adminPort) + "/v1/cluster"
	if _, err := g.runner.Try(ctx, loadgen.Request{URL: url, JSON: &cluster}); err != nil {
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

// command writes the files that a node needs, and returns the command that starts it.
func (g *Group) command(s Spec, node int) *exec.Cmd {
	program, err := Find(s.Name)
	if err == nil && recipes[s.Name].program == "" {
		_, err = secret.File(filepath.Join(g.dir, secret.FileName)).Make() // nodes look for it beside their store
	}
	g.runner.Check(err)
	expand := strings.NewReplacer(
		"{dir}", g.dir, "{node}", fmt.Sprint(node+1), "{bytes}", fmt.Sprint(s.Bytes), "{script}", s.script,
		"{origin}", s.Origin,
		"{address}", g.address(node, mainPort), "{port}", fmt.Sprint(g.ports.First+node*portsPerNode),
		"{api}", g.address(node, apiPort), "{admin}", g.address(node, adminPort),
		"{gossip}", g.address(node, gossipPort), "{seed}", g.address(0, gossipPort),
	).Replace
	files, _ := fs.Glob(conf, "conf/"+s.Name+"/*") // the pattern is valid, and embedded files are readable
	for _, file := range files {
		text, _ := conf.ReadFile(file)
		g.runner.Check(os.WriteFile(filepath.Join(g.dir, filepath.Base(file)), []byte(expand(string(text))), 0o644))
	}
	args := strings.Fields(recipes[s.Name].args)
	for i, arg := range args {
		args[i] = expand(arg)
	}
	return exec.Command(program, append(args, s.Args...)...)
}

// Find returns the path of a server's program. It also searches the sbin directories, which PATH may lack.
func Find(name string) (string, error) {
	program := recipes[name].program
	if program == "" {
		return os.Executable()
	}
	for _, dir := range []string{"", "/usr/sbin/", "/usr/local/sbin/"} {
		if path, err := exec.LookPath(dir + program); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%s is not installed; run make tools", program)
}
