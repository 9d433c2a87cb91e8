package house

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"klatch/internal/secret"
	"klatch/internal/sys/reserve"
)

// cluster is two servers of one casino.
type cluster struct {
	dir       string
	gossip    *reserve.Range
	processes []*exec.Cmd
	addresses [2]string // of HTTP
}

// startCluster starts two servers with an empty store. The caller must call stop, also after an error.
func startCluster(ctx context.Context) (c *cluster, err error) {
	c = &cluster{}
	if c.dir, err = os.MkdirTemp("", "klatch-house-"); err != nil {
		return c, err
	}
	if _, err := secret.File(filepath.Join(c.dir, secret.FileName)).Make(); err != nil {
		return c, err
	}
	if c.gossip, err = reserve.Ports(len(c.addresses)); err != nil {
		return c, err
	}
	outputs := [2]io.Reader{}
	for i := range outputs {
		if outputs[i], err = c.start(ctx, c.gossip.Address(i), c.gossip.Address(1-i)); err != nil {
			return c, err
		}
	}
	for i, output := range outputs {
		line, err := bufio.NewReader(output).ReadString('\n')
		if err != nil {
			return c, errors.Join(fmt.Errorf("server %d ended before it was ready: its messages are above", i+1), context.Cause(ctx))
		}
		c.addresses[i] = strings.TrimSpace(line)
	}
	return c, nil
}

// start starts a server. It runs the binary of this process.
func (c *cluster) start(ctx context.Context, gossip, other string) (output io.Reader, err error) {
	binary, err := os.Executable()
	if err != nil {
		return nil, err
	}
	process := exec.CommandContext(ctx, binary, "bench", "house", "server", filepath.Join(c.dir, "klatch.db"), gossip, other)
	process.Stderr = os.Stderr
	if _, err := process.StdinPipe(); err != nil {
		return nil, err
	}
	if output, err = process.StdoutPipe(); err != nil {
		return nil, err
	}
	if err := process.Start(); err != nil {
		return nil, err
	}
	c.processes = append(c.processes, process)
	return output, nil
}

// kill kills a server as a crash would.
func (c *cluster) kill(server int) { _ = c.processes[server].Process.Kill() } // fails only if the process has ended

// stop kills the servers and removes their store.
func (c *cluster) stop() error {
	for i, process := range c.processes {
		c.kill(i)
		_ = process.Wait() // reports that the process was killed
	}
	if c.gossip != nil {
		c.gossip.Release()
	}
	return os.RemoveAll(c.dir)
}
