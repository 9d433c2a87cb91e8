package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"klatch/internal/testkit/pgtest"
	"klatch/store/embedded"
)

const (
	visitors = 48              // concurrent clients, each with its own session
	failOver = 5 * time.Second // time allowed for failure detection
)

// loads lists the workloads, which differ in their share of writes.
var loads = []struct {
	name  string
	saves int // every nth request is a write; 0 for none
}{{"reads", 0}, {"saves", 1}, {"mixed", 2}}

// system is a deployment under test: one or three web servers and their session store.
type system struct {
	name string
	// start starts the web servers and records their URLs. The first machine's processes, including its database, come
	// first.
	start func(s *system, dir string) error

	urls      []string
	processes processes // stopped at the end
	close     func()    // stops anything not in processes; may be nil
	first     func()    // takes down the first machine; nil if it is the only one
	visitors  []visitor
	speeds    [][]float64
}

// compareStores benchmarks sessions on each klatch store and with scs on Redis. All systems run side by side and take
// the load in turn, so that drift in the machine's speed favors none of them. Each round runs every workload on every
// system for loadTime.
func compareStores(rounds int, loadTime time.Duration) (err error) {
	dir, err := os.MkdirTemp("", "klatch-stores-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	systems := []*system{
		{name: "klatch, SQLite, 3 nodes on one machine", start: startSQLite},
		{name: "klatch, cluster: with 1 node", start: startCluster(1)},
		{name: "klatch, cluster: with 3 nodes", start: startCluster(3)},
		{name: "klatch, PostgreSQL, 3 nodes", start: startPostgres},
		{name: "scs, Redis, appendfsync everysec", start: startRedis("everysec")},
		{name: "scs, Redis, appendfsync always", start: startRedis("always")},
	}
	for i, s := range systems {
		defer s.stop()
		own := filepath.Join(dir, fmt.Sprint(i))
		if err := errors.Join(os.Mkdir(own, 0o755), s.start(s, own)); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		if err := s.greet(); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		s.speeds = make([][]float64, len(loads))
	}
	for range rounds {
		for i, load := range loads {
			for _, s := range systems {
				speed, err := s.measure(load.saves, loadTime)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", s.name, load.name, err)
				}
				s.speeds[i] = append(s.speeds[i], speed)
			}
		}
	}
	return report(systems)
}

// report prints the results table. Ratios are medians of the per-round ratios.
func report(systems []*system) error {
	survives := make([][2]string, len(systems))
	var failing sync.WaitGroup
	for i, s := range systems { // in parallel, because this is mostly waiting
		failing.Go(func() { survives[i][0], survives[i][1] = s.withoutFirst() })
	}
	failing.Wait()
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprint(table, "requests a second (ratio to SQLite)")
	for _, load := range loads {
		fmt.Fprintf(table, "\t%s", load.name)
	}
	fmt.Fprintln(table, "\twithout machine 1: reads\tsaves")
	for row, s := range systems {
		fmt.Fprint(table, s.name)
		for i := range loads {
			var ratios []float64
			for round, speed := range s.speeds[i] {
				ratios = append(ratios, speed/systems[0].speeds[i][round])
			}
			fmt.Fprintf(table, "\t%.0f (%.2f)", median(s.speeds[i]), median(ratios))
		}
		fmt.Fprintf(table, "\t%s\t%s\n", survives[row][0], survives[row][1])
	}
	return table.Flush()
}

// greet creates a session for every visitor.
func (s *system) greet() error {
	for i := range visitors {
		v, err := newVisitor(s.urls[i%len(s.urls)])
		if err != nil {
			return err
		}
		s.visitors = append(s.visitors, v)
	}
	return nil
}

// visit sends a request for a visitor, who is pinned to one web server.
func (s *system) visit(visitor int, path string) error {
	_, err := s.visitors[visitor].get(s.urls[visitor%len(s.urls)] + path)
	return err
}

// measure returns the total throughput in requests per second.
func (s *system) measure(saves int, loadTime time.Duration) (float64, error) {
	var running sync.WaitGroup
	var answered atomic.Int64
	failed := make(chan error, visitors)
	began := time.Now()
	for visitor := range visitors {
		running.Go(func() {
			for n := 0; time.Since(began) < loadTime; n++ {
				path := "/get?name=first"
				if saves > 0 && n%saves == 0 {
					path = fmt.Sprintf("/save?name=first&value=%d", n)
				}
				if err := s.visit(visitor, path); err != nil {
					failed <- err
					return
				}
				answered.Add(1)
			}
		})
	}
	running.Wait()
	speed := float64(answered.Load()) / time.Since(began).Seconds()
	select {
	case err := <-failed:
		return 0, err
	default:
		return speed, nil
	}
}

// withoutFirst takes down the first machine and reports whether the others still serve reads and writes.
func (s *system) withoutFirst() (reads, saves string) {
	if s.first == nil {
		return "no", "no"
	}
	s.first()
	time.Sleep(failOver)
	try := func(path string) string {
		for visitor := range visitors {
			if visitor%len(s.urls) != 0 && s.visit(visitor, path) != nil {
				return "no"
			}
		}
		return "yes"
	}
	return try("/get?name=first"), try("/save?name=first&value=last")
}

func (s *system) stop() {
	s.processes.stop()
	if s.close != nil {
		s.close()
	}
}

// serveOn starts a web server and adds its URL.
func (s *system) serveOn(kind, at string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	port := freePort()
	s.urls = append(s.urls, "http://127.0.0.1:"+port)
	return s.processes.run(port, self, "serve", kind, port, at)
}

// stopProcess returns a function that kills the system's ith process.
func (s *system) stopProcess(i int) func() {
	return func() {
		_ = s.processes[i].Process.Kill()
		_ = s.processes[i].Wait()
	}
}

// startNodes starts a web server with an embedded node for each store URL. secret is the shared secret file, or "" to
// use the one in each store's directory.
func (s *system) startNodes(secret string, stores ...string) error {
	var addresses []string
	for range stores {
		addresses = append(addresses, "127.0.0.1:"+freePort())
	}
	for i, store := range stores {
		join := addresses
		if secret != "" && i == 0 {
			join = nil // the first node creates the secret
		}
		err := s.serveOn("klatch", strings.Join([]string{store, addresses[i], strings.Join(join, ","), secret}, "|"))
		if err != nil {
			return err
		}
	}
	return nil
}

func startSQLite(s *system, dir string) error {
	store := "sqlite:" + filepath.Join(dir, "klatch.db")
	return s.startNodes(filepath.Join(dir, "secret"), store, store, store)
}

func startCluster(nodes int) func(*system, string) error {
	return func(s *system, dir string) error {
		var stores []string
		for i := range nodes {
			own := filepath.Join(dir, fmt.Sprint(i))
			stores = append(stores, "cluster:"+own)
			if i == 0 {
				if _, err := embedded.Bootstrap(own, ""); err != nil {
					return err
				}
				continue
			}
			secret, err := os.ReadFile(filepath.Join(dir, "0", "secret"))
			if err := errors.Join(err, os.Mkdir(own, 0o700),
				os.WriteFile(filepath.Join(own, "secret"), secret, 0o600)); err != nil {
				return err
			}
		}
		if nodes > 1 {
			s.first = s.stopProcess(0)
		}
		return s.startNodes("", stores...)
	}
}

func startPostgres(s *system, dir string) error {
	server, err := pgtest.Start("fsync = on", "shared_buffers = 128MB", "autovacuum_naptime = 10s")
	if err != nil {
		return err
	}
	s.first = func() {
		s.stopProcess(0)()
		server.Stop()
	}
	s.close = server.Close
	store := strings.Replace(server.URL("postgres"), "://", "://postgres@", 1)
	return s.startNodes(filepath.Join(dir, "secret"), store, store, store)
}

func startRedis(fsync string) func(*system, string) error {
	return func(s *system, dir string) error {
		port := freePort()
		if err := s.processes.run(port, "redis-server", "--port", port, "--bind", "127.0.0.1", "--dir", dir,
			"--appendonly", "yes", "--appendfsync", fsync); err != nil {
			return err
		}
		s.first = func() {
			s.stopProcess(0)()
			s.stopProcess(1)()
		}
		for range 3 {
			if err := s.serveOn("scs", port); err != nil {
				return err
			}
		}
		return nil
	}
}
