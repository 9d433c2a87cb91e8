package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
)

// maxNodes is the maximum number of running nodes.
const maxNodes = 64

var (
	errNoSuchNode = errors.New("no such node is running; list the nodes with klatch demo nodes")
	errNoMore     = fmt.Errorf("a demo is limited to %d nodes", maxNodes)
	errStopping   = errors.New("the demo is stopping")
)

// supervisor starts, monitors and stops the node processes.
type supervisor struct {
	opts       Options
	dir        string
	apps       *pool // the nodes' application addresses
	admins     *pool // their admin addresses
	proxies    *pool // their caching proxies
	console    *console
	parentPipe *os.File // read end of a pipe that every child inherits; a child exits on EOF
	parentEnd  *os.File // write end of the pipe; closed when this process exits or crashes (see WatchParent)
	watchers   sync.WaitGroup

	mu       sync.Mutex // guards the fields below
	children []*child
	inUse    map[string]bool // names of running and starting nodes
	joined   map[string]bool // names of nodes that have been ready at least once
	stopping bool
}

func newSupervisor(opts Options, dir string, apps, admins, proxies *pool, c *console) (*supervisor, error) {
	parentPipe, parentEnd, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	return &supervisor{
		opts: opts, dir: dir, apps: apps, admins: admins, proxies: proxies, console: c,
		parentPipe: parentPipe, parentEnd: parentEnd,
		inUse: map[string]bool{}, joined: map[string]bool{},
	}, nil
}

// startFirst starts the initial nodes concurrently and waits until all are ready.
func (s *supervisor) startFirst(ctx context.Context) error {
	var seeds []string
	for number := range s.opts.Nodes {
		at := layoutOf(s.opts.BasePort, number+1)
		if err := at.free(); err != nil {
			return err
		}
		seeds = append(seeds, at.gossip)
	}
	var started []*child
	for range s.opts.Nodes {
		c, err := s.start(seeds)
		if err != nil {
			return err
		}
		started = append(started, c)
	}
	for _, c := range started {
		if err := c.waitReady(ctx, s.opts.readyWait(c)); err != nil {
			return err
		}
		if err := s.admit(c); err != nil {
			return err
		}
	}
	return nil
}

// add restarts a stopped node, or starts a new one if all are running. The node joins the running nodes.
func (s *supervisor) add(ctx context.Context) (NodeInfo, error) {
	var seeds []string
	for _, n := range s.nodes() {
		seeds = append(seeds, n.Gossip)
	}
	c, err := s.start(seeds)
	if err != nil {
		return NodeInfo{}, err
	}
	err = c.waitReady(ctx, s.opts.readyWait(c))
	if err != nil && s.isRestarting(c) {
		// With cluster: as the store, the first node to return has no quorum. Killing it would keep the cluster down.
		err = fmt.Errorf("%s is still running; if it needs a quorum, restart the next node with: %s\n%w",
			c.info.Name, s.opts.command("add"), err)
	} else if err != nil {
		return NodeInfo{}, errors.Join(err, s.discard(c))
	}
	if err := errors.Join(err, s.admit(c)); err != nil {
		return NodeInfo{}, err
	}
	s.console.say("%s has joined: %s\n", c.info.Name, c.info.App)
	return c.info, nil
}

// isRestarting reports whether c is running under the name of a node that has been ready before.
func (s *supervisor) isRestarting(c *child) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.joined[c.info.Name] && !c.hasExited()
}

// reserve takes the lowest node number that is not in use. A stopped node thus gets its name, ports and data back.
func (s *supervisor) reserve() (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return 0, errStopping
	}
	for number := 1; number <= maxNodes; number++ {
		if name := nodeName(number); !s.inUse[name] {
			s.inUse[name] = true
			return number, nil
		}
	}
	return 0, errNoMore
}

// start spawns the lowest-numbered node that is not running.
func (s *supervisor) start(seeds []string) (*child, error) {
	number, err := s.reserve()
	if err != nil {
		return nil, err
	}
	at := layoutOf(s.opts.BasePort, number)
	if len(seeds) == 0 {
		seeds = []string{at.gossip} // no other node is running
	}
	var c *child
	if err = at.free(); err == nil {
		c, err = spawn(s.opts, s.dir, number, at, seeds, s.parentPipe)
	}
	if err == nil {
		if err = s.adopt(c); err != nil {
			err = errors.Join(err, c.kill())
		}
	}
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.inUse, nodeName(number))
		return nil, err
	}
	return c, nil
}

// adopt registers and watches a new process. Its console is useful before the node is ready.
func (s *supervisor) adopt(c *child) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return errStopping
	}
	if err := s.admins.add(c.info.Name, c.info.Admin); err != nil {
		return err
	}
	s.children = append(s.children, c)
	s.watchers.Go(func() { s.watch(c) })
	return nil
}

// admit adds a node to the application balancers, unless it has exited.
func (s *supervisor) admit(c *child) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Contains(s.children, c) {
		return nil
	}
	s.joined[c.info.Name] = true
	c.admitted.Store(true)
	if s.opts.Proxy {
		if err := s.proxies.add(c.info.Name, c.info.Proxy); err != nil {
			return err
		}
	}
	return s.apps.add(c.info.Name, c.info.App)
}

// watch waits for a node to exit and removes it, reporting unexpected exits and failures.
func (s *supervisor) watch(c *child) {
	<-c.ended
	s.release(c)
	switch {
	case !c.admitted.Load(): // the caller that waits for it to be ready reports the error
	case !c.expected.Load() && c.process.ProcessState.Success():
		s.console.say("%s was drained\n%s", c.info.Name, s.hint())
	case !c.expected.Load():
		s.console.say("%s exited unexpectedly (%s); its log is %s\n%s",
			c.info.Name, c.exitStatus(), c.logPath, s.hint())
	case c.process.ProcessState.ExitCode() > 0:
		s.console.say("%s exited with an error (%s)%s\n", c.info.Name, c.exitStatus(), c.logTail())
	}
}

// hint returns a line that explains how to restart a node.
func (s *supervisor) hint() string { return "  restart it with: " + s.opts.command("add") + "\n" }

// release removes an exited node and frees its name. Repeated calls do nothing, since the name may have been reused
// by then.
func (s *supervisor) release(c *child) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.children, c)
	if i < 0 {
		return
	}
	s.children = slices.Delete(s.children, i, i+1)
	s.apps.remove(c.info.Name)
	s.proxies.remove(c.info.Name)
	s.admins.remove(c.info.Name)
	delete(s.inUse, c.info.Name)
}

// discard kills c and releases its name before returning.
func (s *supervisor) discard(c *child) error {
	if err := c.kill(); err != nil {
		return err
	}
	s.release(c)
	return nil
}

// kill simulates a crash of the named node.
func (s *supervisor) kill(name string) error {
	c, err := s.find(name)
	if err != nil {
		return err
	}
	if err := s.discard(c); err != nil {
		return err
	}
	s.console.say("%s was killed\n%s", name, s.hint())
	return nil
}

func (s *supervisor) find(name string) (*child, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.children {
		if c.info.Name == name {
			return c, nil
		}
	}
	return nil, fmt.Errorf("%.40q: %w", name, errNoSuchNode)
}

// nodes returns the running nodes, sorted by number.
func (s *supervisor) nodes() []NodeInfo {
	s.mu.Lock()
	defer s.mu.Unlock()
	infos := make([]NodeInfo, 0, len(s.children))
	for _, c := range s.children {
		infos = append(infos, c.info)
	}
	slices.SortFunc(infos, func(a, b NodeInfo) int { // n2 before n10
		return cmp.Or(len(a.Name)-len(b.Name), cmp.Compare(a.Name, b.Name))
	})
	return infos
}

// stop drains all nodes concurrently and kills those that take too long. No node can be started afterwards.
func (s *supervisor) stop() error {
	s.mu.Lock()
	s.stopping = true
	children := slices.Clone(s.children)
	s.mu.Unlock()
	failures := make([]error, len(children))
	var ending sync.WaitGroup
	for i, c := range children {
		ending.Go(func() { failures[i] = c.stop(s.opts.StopWait) })
	}
	ending.Wait()
	s.watchers.Wait()
	return errors.Join(append(failures, s.parentEnd.Close(), s.parentPipe.Close())...)
}
