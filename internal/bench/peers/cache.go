package peers

import (
	"bytes"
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

	"klatch/internal/sys/reserve"
)

var (
	// ErrMissing is returned if a program is not installed.
	ErrMissing = errors.New("not installed")
	// ErrUnknown is returned if no cache has the given name.
	ErrUnknown = errors.New("unknown cache")
)

const (
	startWithin = 20 * time.Second
	stopWithin  = 10 * time.Second
	pollPause   = 20 * time.Millisecond
)

// Cache is a running cache.
type Cache struct {
	Addresses []string // host:port of each node
	APIs      []string // host:port of each klatch node's API, in the same order
	// Trims is the longest time for which the cache may be larger than its configured size. Wait for this time before
	// you measure hits.
	Trims time.Duration

	dir       string
	ports     *reserve.Range
	processes []*process
}

type process struct {
	command *exec.Cmd
	log     string
	ended   chan struct{} // closed when the process has ended
}

// Names returns the names for Start.
func Names() []string { return []string{"klatch", "nginx", "varnish", "trafficserver"} }

// Start starts a cache in front of an origin (host:port), and waits until the cache accepts connections. Keep is the
// size of the cache in bytes. The caller must call Stop.
func Start(ctx context.Context, name, origin string, keep int64) (*Cache, error) {
	if name == "klatch" {
		return StartKlatch(ctx, 1, origin, keep)
	}
	r, ok := recipes[name]
	if !ok {
		return nil, fmt.Errorf("%w %q: use one of %v", ErrUnknown, name, Names())
	}
	return launch(name, 1, func(c *Cache, ports []int) error {
		command, err := r.command(setting{Dir: c.dir, Origin: origin, Port: ports[0], Bytes: keep})
		if err != nil {
			return err
		}
		c.Trims, c.Addresses = r.trims, []string{loopback(ports[0])}
		return c.run(ctx, name, command)
	})
}

// launch creates a cache and calls start with free ports. ports is the number of free ports. If start fails, launch
// stops the cache.
func launch(name string, ports int, start func(c *Cache, ports []int) error) (*Cache, error) {
	dir, err := os.MkdirTemp("", "klatch-peer-")
	if err != nil {
		return nil, err
	}
	// If root starts a server, it may switch to another user. This user must be able to read the directory.
	if err := os.Chmod(dir, 0o755); err != nil {
		return nil, errors.Join(err, os.Remove(dir))
	}
	c := &Cache{dir: dir}
	if c.ports, err = reserve.Ports(ports); err == nil {
		free := make([]int, ports)
		for i := range free {
			free[i] = c.ports.First + i
		}
		err = start(c, free)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start %s: %w", name, err), c.Stop())
	}
	return c, nil
}

// run starts a process, and waits until it accepts connections at the last address of c.
func (c *Cache) run(ctx context.Context, name string, command *exec.Cmd) error {
	p := &process{command: command, log: filepath.Join(c.dir, name+".log"), ended: make(chan struct{})}
	log, err := os.Create(p.log)
	if err != nil {
		return err
	}
	defer log.Close()
	command.Stdout, command.Stderr, command.Dir = log, log, c.dir
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C in the terminal must not end the cache before Stop
	if err := command.Start(); err != nil {
		return err
	}
	c.processes = append(c.processes, p)
	go func() { // ends before Stop returns
		_ = command.Wait() // the exit status does not matter
		close(p.ended)
	}()
	return p.awaitConnections(ctx, c.Addresses[len(c.Addresses)-1])
}

func (p *process) awaitConnections(ctx context.Context, address string) error {
	ctx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	for {
		if conn, err := new(net.Dialer).DialContext(ctx, "tcp", address); err == nil {
			return conn.Close()
		}
		select {
		case <-p.ended:
			return fmt.Errorf("it has ended: %s", p.lastLines())
		case <-ctx.Done():
			return fmt.Errorf("it does not accept connections: %w: %s", ctx.Err(), p.lastLines())
		case <-time.After(pollPause):
		}
	}
}

// lastLines returns the end of the process's log.
func (p *process) lastLines() string {
	const lines = 5
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	all := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return string(bytes.Join(all[max(0, len(all)-lines):], []byte("\n")))
}

// Stop ends the processes in reverse order and removes their files.
func (c *Cache) Stop() error {
	var failures []error
	for _, p := range slices.Backward(c.processes) {
		failures = append(failures, p.stop())
	}
	if c.ports != nil {
		c.ports.Release()
	}
	return errors.Join(append(failures, os.RemoveAll(c.dir))...)
}

func (p *process) stop() error {
	if err := p.command.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	select {
	case <-p.ended:
		return nil
	case <-time.After(stopWithin):
	}
	// Kill the process group, which has the process and its children.
	if err := syscall.Kill(-p.command.Process.Pid, syscall.SIGKILL); err != nil {
		return err
	}
	<-p.ended
	return nil
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }
