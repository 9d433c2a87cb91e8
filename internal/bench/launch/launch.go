// Package launch runs the servers that benchmarks measure as child processes on loopback: klatch nodes, other HTTP
// caches, the casino and a database.
package launch

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"klatch/internal/bench"
	"klatch/internal/sys/reserve"
)

// ErrMissing means that a program is not installed.
var ErrMissing = errors.New("not installed")

const (
	startTimeout = 20 * time.Second
	stopTimeout  = 10 * time.Second
	pollInterval = 20 * time.Millisecond
)

// The ports of a node, relative to its first.
const (
	mainPort = iota
	apiPort
	adminPort
	gossipPort
	portsPerNode
)

// Spec describes the servers to start.
type Spec struct {
	Name   string   // klatch, nginx, varnish, trafficserver or house
	Nodes  int      // default 1
	Origin string   // host:port of a cache's origin
	Bytes  int64    // capacity of each cache node
	Args   []string // additional arguments

	script string // for Node.js
}

// Group is a set of running nodes that share a temporary directory.
type Group struct {
	Addresses []string // host:port of each node
	APIs      []string // host:port of each node's API, if it is klatch

	dir       string
	ports     *reserve.Range
	client    *bench.Client
	processes []process
}

type process struct {
	*os.Process
	log    string
	exited chan struct{}
}

// Start starts the nodes in order, and waits until they are ready. The caller must call Stop.
func Start(ctx context.Context, s Spec) (*Group, error) { return recipes[s.Name].start(ctx, s) }

func (r recipe) start(ctx context.Context, s Spec) (*Group, error) {
	s.Nodes = max(s.Nodes, 1)
	ports, err := reserve.Ports(s.Nodes * portsPerNode)
	if err != nil {
		return nil, err
	}
	g := &Group{ports: ports, client: bench.NewClient()}
	defer g.client.CloseIdleConnections()
	if g.dir, err = os.MkdirTemp("", "klatch-bench-"); err == nil {
		err = os.Chmod(g.dir, 0o755) // a server that root starts may switch to another user
	}
	for node := 0; node < s.Nodes && err == nil; node++ {
		err = g.add(ctx, r, s, node)
	}
	for node := 0; node < s.Nodes && err == nil && r.ready != nil; node++ {
		err = g.processes[node].await(ctx, func(ctx context.Context) error { return r.ready(ctx, g, node) })
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w", s.Name, err), g.Stop())
	}
	return g, nil
}

func (g *Group) address(node, port int) string { return g.ports.Address(node*portsPerNode + port) }

// add starts a node and waits until it accepts connections.
func (g *Group) add(ctx context.Context, r recipe, s Spec, node int) error {
	command, err := r.command(g, s, node)
	if err != nil {
		return err
	}
	p, err := startProcess(command, filepath.Join(g.dir, fmt.Sprintf("n%d.log", node+1)))
	if err != nil {
		return err
	}
	g.processes = append(g.processes, p)
	g.Addresses, g.APIs = append(g.Addresses, g.address(node, mainPort)), append(g.APIs, g.address(node, apiPort))
	return p.await(ctx, func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", g.Addresses[node])
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// startProcess starts command in the directory of its log file.
func startProcess(command *exec.Cmd, log string) (p process, err error) {
	output, err := os.Create(log)
	if err != nil {
		return p, err
	}
	defer output.Close()
	command.Stdout, command.Stderr, command.Dir = output, output, filepath.Dir(log)
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not reach the server before Stop
	// The child reads EOF from this pipe if the benchmark dies.
	if _, err := command.StdinPipe(); err != nil {
		return p, err
	}
	if err := command.Start(); err != nil {
		return p, err
	}
	exited := make(chan struct{})
	go func() { // Stop waits for it
		_ = command.Wait() // the exit status is irrelevant
		close(exited)
	}()
	return process{command.Process, log, exited}, nil
}

// await polls check until it succeeds. If it gives up, the error includes the end of the log.
func (p process) await(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		err := check(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-time.After(pollInterval):
			continue
		case <-p.exited:
			err = errors.New("process exited")
		case <-ctx.Done():
			err = fmt.Errorf("not ready: %w: %w", ctx.Err(), err)
		}
		log, _ := os.ReadFile(p.log) // best effort
		return fmt.Errorf("%w: %s", err, log[max(0, len(log)-1000):])
	}
}

// Kill crashes a node, including its child processes.
func (g *Group) Kill(node int) {
	_ = syscall.Kill(-g.processes[node].Pid, syscall.SIGKILL) // fails only if they have exited
}

// Stop terminates the nodes in reverse order and removes their files.
func (g *Group) Stop() error {
	for node, p := range slices.Backward(g.processes) {
		_ = p.Signal(syscall.SIGTERM) // fails only if the process has exited
		select {
		case <-p.exited:
		case <-time.After(stopTimeout):
			g.Kill(node)
			<-p.exited
		}
	}
	g.ports.Release()
	return os.RemoveAll(g.dir)
}
