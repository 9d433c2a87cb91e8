package demo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// NodeInfo says where a node is. API, App and Admin are URLs, Gossip and Redis are host:port.
type NodeInfo struct {
	Name   string `json:"name"`
	PID    int    `json:"pid"`
	API    string `json:"api"`
	App    string `json:"app"`
	Admin  string `json:"admin"`
	Gossip string `json:"gossip"`
	Redis  string `json:"redis"`
}

// child is one node process that this demo has started.
type child struct {
	info      NodeInfo
	logPath   string
	process   *exec.Cmd
	expected  atomic.Bool   // true after the demo has told this process to end
	terminate sync.Once     // sends SIGTERM once, because a second one would end the node without a drain
	ended     chan struct{} // closed when the process has ended
	err       error         // the result of process.Wait; set before ended is closed
}

// spawn starts a node. lifeline is the read end of a pipe. The node ends when this process ends, because the pipe is
// then closed; see WatchParent.
func spawn(opts Options, dir string, number int, at layout, seeds []string, lifeline *os.File) (*child, error) {
	name := nodeName(number)
	c := &child{logPath: filepath.Join(dir, name+".log"), ended: make(chan struct{})}
	log, err := os.OpenFile(c.logPath, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("log of %s: %w", name, err)
	}
	defer log.Close()
	if err := shareSecret(opts, dir, name); err != nil {
		return nil, fmt.Errorf("secret of %s: %w", name, err)
	}
	c.process = exec.Command(opts.Binary, slices.Concat(opts.subcommand, []string{"--name", name,
		"--http", at.api, "--admin", at.admin, "--app", at.app, "--gossip", at.gossip, "--redis", at.redis,
		"--join", strings.Join(seeds, ","), "--store", storeURL(opts, dir, name)}, opts.Settings)...)
	c.process.Stdout, c.process.Stderr = log, log
	// The child gets this file as descriptor 3.
	c.process.ExtraFiles = []*os.File{lifeline}
	// The last value of a variable counts. So the user can name another secret file in the environment of the demo.
	c.process.Env = append([]string{"KLATCH_SECRET_FILE=" + secretPath(nodeDir(opts, dir, name))}, os.Environ()...)
	c.process.Env = append(c.process.Env, parentEnv+"=3")
	c.process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C in the terminal must reach only the parent
	if err := c.process.Start(); err != nil {
		return nil, fmt.Errorf("starting %s: %w", name, err)
	}
	c.info = NodeInfo{
		Name: name, PID: c.process.Process.Pid,
		API: "http://" + at.api, App: "http://" + at.app, Admin: "http://" + at.admin, Gossip: at.gossip, Redis: at.redis,
	}
	go func() { // ends with the process
		c.err = c.process.Wait()
		close(c.ended)
	}()
	return c, nil
}

// waitReady waits until the node is ready. It returns an error if the process ends, or if the node is not ready in
// time.
func (c *child) waitReady(ctx context.Context, patience time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{DialContext: (&net.Dialer{}).DialContext}}
	defer client.CloseIdleConnections()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if ready, _ := askReady(waiting, client, c.info.API); ready { // an error means that the node does not answer yet
			return nil
		}
		select {
		case <-c.ended:
			return fmt.Errorf("%s ended before it was ready (%s)%s", c.info.Name, c.howItEnded(), c.lastWords())
		case <-waiting.Done():
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return fmt.Errorf("%s was not ready within %s%s", c.info.Name, patience, c.lastWords())
		case <-tick.C:
		}
	}
}

// hasEnded reports whether the process has exited.
func (c *child) hasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// howItEnded returns the exit status. Call it after ended is closed.
func (c *child) howItEnded() string { return c.process.ProcessState.String() }

// lastWords returns the end of the node's log.
func (c *child) lastWords() string {
	const most = 4096
	file, err := os.Open(c.logPath)
	if err != nil {
		return ": " + err.Error()
	}
	defer file.Close()
	if info, err := file.Stat(); err == nil && info.Size() > most {
		_, _ = file.Seek(-most, io.SeekEnd) // if this fails, the whole log is read
	}
	text, _ := io.ReadAll(file) // after an error, show the part that was read
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return fmt.Sprintf("; the end of %s:\n%s", c.logPath, bytes.Join(lines[max(0, len(lines)-5):], []byte("\n")))
}

// drain makes the node leave the cluster and end.
func (c *child) drain() error {
	var err error
	c.terminate.Do(func() {
		c.expected.Store(true)
		err = c.signal(syscall.SIGTERM)
	})
	return err
}

// kill ends the process as a crash would, and waits for its end.
func (c *child) kill() error {
	c.expected.Store(true)
	if err := c.signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-c.ended
	return nil
}

// signal sends a signal to the process. It does nothing if the process has ended.
func (c *child) signal(s syscall.Signal) error {
	err := c.process.Process.Signal(s)
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("%s to %s: %w", s, c.info.Name, err)
	}
	return nil
}

// stop drains the node, and kills it if this takes longer than patience.
func (c *child) stop(patience time.Duration) error {
	if err := c.drain(); err != nil {
		return err
	}
	timer := time.NewTimer(patience)
	defer timer.Stop()
	select {
	case <-c.ended:
		return nil
	case <-timer.C:
		return errors.Join(fmt.Errorf("%s did not end within %s of SIGTERM and was killed", c.info.Name, patience), c.kill())
	}
}
