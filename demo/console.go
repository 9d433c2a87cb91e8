package demo

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"klatch/demo/internal/shop"
	"klatch/internal/telemetry/output"
)

// console prints the demo's addresses at startup and status messages afterwards. It never blocks or fails, because the
// cluster must keep running even if its output is not read.
type console struct {
	out   *output.Writer
	notes *output.Writer // may be the same as out
}

// newConsole returns a console that writes status messages to Stdout, or to Stderr in JSON mode.
func newConsole(opts Options) *console {
	c := &console{out: output.New(opts.Stdout, nil)}
	c.notes = c.out
	if opts.JSON {
		c.notes = output.New(opts.Stderr, nil)
	}
	return c
}

// say prints a status message.
func (c *console) say(format string, args ...any) { fmt.Fprintf(c.notes, format, args...) }

// flush waits briefly for buffered output to be written.
func (c *console) flush() {
	c.out.Flush(time.Second)
	c.notes.Flush(time.Second)
}

// Cluster holds the addresses of a running demo. Sticky, Nonsticky, Proxy and Admin are the load balancers' URLs.
type Cluster struct {
	Sticky    string     `json:"sticky"`
	Nonsticky string     `json:"nonsticky"`
	Proxy     string     `json:"proxy,omitempty"`
	Admin     string     `json:"admin"`
	Nodes     []NodeInfo `json:"nodes"`
	dir       string     // holds the store and the logs
	admins    *pool
	visitors  []*shop.Group
}

// announce prints the addresses.
func (c *console) announce(opts Options, a Cluster) error {
	if opts.JSON {
		return json.NewEncoder(c.out).Encode(a)
	}
	_, err := io.WriteString(c.out, a.text(opts))
	return err
}

// text returns the human-readable banner: addresses and commands to try.
func (a Cluster) text(opts Options) string {
	var text strings.Builder
	fmt.Fprintf(&text, "Play blackjack at %s, and kill the dealing server mid-round.\n", a.Nonsticky)
	admin := "admin API"
	if opts.Console {
		admin = "console, admin API"
		fmt.Fprintf(&text, "Watch the cluster in the console at %s.\n", a.Admin)
	}
	if opts.Visitors {
		fmt.Fprintf(&text, "%d simulated visitors log in and fill carts, and count any session that is lost.\n",
			len(a.visitors)*shop.GroupSize)
	}
	fmt.Fprintf(&text, "\nThe casino runs on a klatch cluster of %d nodes:\n\n", len(a.Nodes))
	fmt.Fprintf(&text, "  sticky balancer      %s\n  non-sticky balancer  %s\n", a.Sticky, a.Nonsticky)
	if opts.Proxy {
		fmt.Fprintf(&text, "  caching proxy        %s (try /shop/catalog)\n", a.Proxy)
	}
	fmt.Fprintf(&text, "  %-20s %s (on any running node)\n", admin, a.Admin)
	for _, n := range a.Nodes {
		fmt.Fprintf(&text, "  %-4s api %s  app %s  admin %s", n.Name, n.API, n.App, n.Admin)
		if opts.Redis {
			text.WriteString("  redis " + n.Redis)
		}
		text.WriteString("\n")
	}
	fmt.Fprintf(&text, "  logs and store       %s (n1.log, n2.log, …)\n", a.dir)
	klatch := opts.program()
	steps := [][2]string{
		{fmt.Sprintf("curl -c jar -b jar -X POST '%s/app?attributes=3'", a.Nonsticky), "create a session"},
		{fmt.Sprintf("curl -c jar -b jar -X PUT '%s/app?name=a0&value=hello'", a.Nonsticky),
			"update it; note the node and version"},
		{fmt.Sprintf("curl -c jar -b jar '%s/app?name=a0'", a.Nonsticky), "read it from any node"},
		{fmt.Sprintf("%s bench sessions -b %s -t 16 -ct 2 -i 5 -ci 20 -ts 5", klatch, a.Nonsticky), "load test"},
	}
	if opts.Redis {
		command := fmt.Sprintf("redis-cli -u redis://%s set greeting hello", a.Nodes[0].Redis)
		steps = append(steps, [2]string{command, "use the Redis port"})
	}
	steps = append(steps, [][2]string{
		{opts.command("kill " + a.Nodes[len(a.Nodes)-1].Name), "kill a node; sessions survive"},
		{fmt.Sprintf("%s status --admin %s", klatch, a.Admin), "check the cluster's health"},
		{opts.command("add"), "restart it, or add a node"},
	}...)
	text.WriteString("\nTry these in another terminal:\n\n")
	for _, step := range steps {
		fmt.Fprintf(&text, "  %-88s # %s\n", step[0], step[1])
	}
	text.WriteString("\nPress Ctrl-C to stop the demo.\n")
	return text.String()
}

// program returns the path of klatch as the user would type it.
func (o Options) program() string {
	if here, err := os.Getwd(); err == nil {
		return strings.TrimPrefix(o.Binary, here+"/")
	}
	return o.Binary
}

// command returns the command line that runs a subcommand of klatch demo against this demo.
func (o Options) command(args string) string {
	if o.BasePort != DefaultBasePort {
		args += fmt.Sprintf(" --base-port %d", o.BasePort)
	}
	return o.program() + " demo " + args
}
