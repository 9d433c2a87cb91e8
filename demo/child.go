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

// NodeInfo holds a node's addresses. API, App, Admin and Proxy are URLs; Gossip and Redis are host:port pairs.
type NodeInfo struct {
	Name   string `json:"name"`
	PID    int    `json:"pid"`
	API    string `json:"api"`
	App    string `json:"app"`
	Admin  string `json:"admin"`
	Gossip string `json:"gossip"`
	Redis  string `json:"redis,omitempty"`
	Proxy  string `json:"proxy,omitempty"`
}

// child is a node process started by the demo.
type child struct {
	info      NodeInfo
	logPath   string
	process   *exec.Cmd
	admitted  atomic.Bool   // set once the load balancers know it
	expected  atomic.Bool   // set once the demo has signaled the process to exit
	terminate sync.Once     // sends SIGTERM only once; a second one would abort the drain
	ended     chan struct{} // closed when the process exits
	err       error         // the result of process.Wait; set before ended is closed
}

// spawn starts a node. parentPipe is the read end of a pipe that closes when this process exits, which makes the node
// exit too; see WatchParent.
func spawn(opts Options, dir string, number int, at layout, seeds []string, parentPipe *os.File) (*child, error) {
	name := nodeName(number)
	c := &child{logPath: filepath.Join(dir, name+".log"), ended: make(chan struct{})}
	log, err := os.OpenFile(c.logPath, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the log of %s: %w", name, err)
	}
	defer log.Close()
	if err := shareSecret(opts, dir, name); err != nil {
		return nil, fmt.Errorf("copy the cluster secret to %s: %w", name, err)
	}
	flags := []string{
		"--name", name, "--http", at.api, "--admin", at.admin, "--app", at.app, "--gossip", at.gossip,
		"--join", strings.Join(seeds, ","), "--store", storeURL(opts, dir, name),
	}
	var redis, proxy string
	if opts.Redis {
		redis = at.redis
		flags = append(flags, "--redis", redis)
	}
	if opts.Proxy {
		proxy = "http://" + at.proxy
		flags = append(flags, "--proxy", at.proxy, "--origin", "http://"+at.app)
	}
	c.process = exec.Command(opts.Binary, slices.Concat(opts.subcommand, flags, opts.Settings)...)
	c.process.Stdout, c.process.Stderr = log, log
	// The child inherits the pipe as descriptor 3.
	c.process.ExtraFiles = []*os.File{parentPipe}
	// The last duplicate wins, so the user's environment can override the secret file.
	c.process.Env = append([]string{"KLATCH_SECRET_FILE=" + secretPath(nodeDir(opts, dir, name))}, os.Environ()...)
	c.process.Env = append(c.process.Env, parentEnv+"=3")
	c.process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C in the terminal must reach only the parent
	if err := c.process.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	c.info = NodeInfo{
		Name: name, PID: c.process.Process.Pid,
		API: "http://" + at.api, App: "http://" + at.app, Admin: "http://" + at.admin,
		Gossip: at.gossip, Redis: redis, Proxy: proxy,
	}
	go func() { // exits with the process
		c.err = c.process.Wait()
		close(c.ended)
	}()
	return c, nil
}

// waitReady blocks until the node is ready. It returns an error if the process exits or the wait times out.
func (c *child) waitReady(ctx context.Context, timeout time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	client := &http.Client{Transport: &http.Transport{DialContext: (&net.Dialer{}).DialContext}}
	defer client.CloseIdleConnections()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if ready, _ := probeReady(waiting, client, c.info.API); ready { // errors are expected during startup
			return nil
		}
		select {
		case <-c.ended:
			return fmt.Errorf("%s exited before it was ready (%s)%s", c.info.Name, c.exitStatus(), c.logTail())
		case <-waiting.Done():
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return fmt.Errorf("%s was not ready within %s%s", c.info.Name, timeout, c.logTail())
		case <-tick.C:
		}
	}
}

// hasExited reports whether the process has exited.
func (c *child) hasExited() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// exitStatus returns the exit status. It must not be called before c.ended is closed.
func (c *child) exitStatus() string { return c.process.ProcessState.String() }

// logTail returns the last lines of the node's log, formatted as an error suffix.
func (c *child) logTail() string {
	const most = 4096
	file, err := os.Open(c.logPath)
	if err != nil {
		return ": " + err.Error()
	}
	defer file.Close()
	if info, err := file.Stat(); err == nil && info.Size() > most {
		_, _ = file.Seek(-most, io.SeekEnd) // if this fails, the whole log is read
	}
	text, _ := io.ReadAll(file) // on error, show whatever was read
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return fmt.Sprintf("; last lines of %s:\n%s", c.logPath, bytes.Join(lines[max(0, len(lines)-5):], []byte("\n")))
}

// drain starts a graceful shutdown of the node.
func (c *child) drain() error {
	var err error
	c.terminate.Do(func() {
		c.expected.Store(true)
		err = c.signal(syscall.SIGTERM)
	})
	return err
}

// kill simulates a crash with SIGKILL and waits for the process to exit.
func (c *child) kill() error {
	c.expected.Store(true)
	if err := c.signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-c.ended
	return nil
}

// signal sends s to the process, unless it has already exited.
func (c *child) signal(s syscall.Signal) error {
	err := c.process.Process.Signal(s)
	if err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("send signal %q to %s: %w", s, c.info.Name, err)
	}
	return nil
}

// stop drains the node and kills it if it has not exited within timeout.
func (c *child) stop(timeout time.Duration) error {
	if err := c.drain(); err != nil {
		return err
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-c.ended:
		return nil
	case <-timer.C:
		err := fmt.Errorf("%s did not exit within %s of SIGTERM and was killed", c.info.Name, timeout)
		return errors.Join(err, c.kill())
	}
}
