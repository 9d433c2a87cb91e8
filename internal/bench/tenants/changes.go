package tenants

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"klatch/internal/config"
	"klatch/internal/tenant"
)

// Spread has the median, the 99th percentile and the maximum of measured times, in ms.
type Spread struct {
	P50 float64 `json:"p50"`
	P99 float64 `json:"p99"`
	Max float64 `json:"max"`
}

func (t *times) spread() Spread { return Spread{t.ms(50), t.ms(99), t.ms(100)} }

// changes has the times until all nodes know of a new or removed tenant.
type changes struct {
	Add    Spread  `json:"add_ms"`
	Remove Spread  `json:"remove_ms"`
	Before Spread  `json:"others_before_ms"` // times of requests to other tenants, before the changes
	During Spread  `json:"others_during_ms"` // and during the changes
	Start  float64 `json:"start_ms"`         // time until a new node serves all tenants
}

const (
	// members is the number of nodes in the cluster.
	members = 3
	// guests is the number of clients that send requests during the changes. After each answer, a client pauses for the
	// time rest.
	guests = 4
	rest   = 2 * time.Millisecond
)

// measureChanges adds tenants to a cluster and removes them, one after the other.
func measureChanges(ctx context.Context, o Options, say func(string, ...any)) (c changes, err error) {
	dir, err := os.MkdirTemp("", "klatch-bench-")
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	many := slices.Max(o.Tenants)
	say("starting three nodes with %d tenants", many)
	all, gossip, err := buildCluster(ctx, filepath.Join(dir, "klatch.db"), many)
	defer func() {
		for _, h := range all {
			err = errors.Join(err, h.close())
		}
	}()
	if err != nil {
		return c, err
	}
	asking := newClients(guests + members)
	defer asking.close()

	say("adding and removing %d tenants", o.Changes)
	visits := func(during func()) (Spread, error) {
		return meanwhile(ctx, asking, all, during)
	}
	if c.Before, err = visits(func() { time.Sleep(o.Time) }); err != nil {
		return c, err
	}
	added, removed := newTimes(), newTimes()
	c.During, err = visits(func() {
		for i := range o.Changes {
			changeOne(ctx, asking, all, i, added, removed)
		}
	})
	c.Add, c.Remove = added.spread(), removed.spread()
	if err := errors.Join(err, added.failed, removed.failed); err != nil {
		return c, err
	}
	started, err := measureStart(ctx, asking, filepath.Join(dir, "klatch.db"), gossip, many)
	c.Start = float64(started.Milliseconds())
	return c, err
}

// buildCluster starts the nodes. After an error, it also returns the nodes that it has started, so that the caller can
// close them.
func buildCluster(ctx context.Context, path string, tenants int) (all []*house, gossip string, err error) {
	for i := range members {
		n, err := start(ctx, func(c *config.Config) { member(c, i, path, gossip) })
		if err != nil {
			return all, "", err
		}
		h := &house{node: n, doors: map[int][]string{}}
		all = append(all, h)
		if i == 0 {
			gossip = n.Address("gossip")
			err = addMany(ctx, n, tenants)
		}
		if err := errors.Join(err, h.open([]int{0})); err != nil {
			return all, "", err
		}
	}
	if err := all[0].invite(ctx, tenants, visitors/20); err != nil {
		return all, "", err
	}
	for _, h := range all {
		h.visits = all[0].visits
	}
	return all, gossip, nil
}

// member configures a node of the cluster. The other nodes join the cluster at the gossip address of the first node.
func member(c *config.Config, i int, path, gossip string) {
	// No tenant uses the host localhost.
	c.Name, c.Store, c.Hosts = fmt.Sprintf("bench-%d", i), "sqlite:"+path, tenant.Hosts{"localhost": true}
	if i > 0 {
		c.Join = []string{gossip}
	}
}

// meanwhile sends requests while do runs, and returns how long these requests took.
func meanwhile(ctx context.Context, asking clients, all []*house, do func()) (Spread, error) {
	ctx, stop := context.WithCancel(ctx)
	took := newTimes()
	var visiting sync.WaitGroup
	for i := range guests {
		visiting.Go(func() {
			for ctx.Err() == nil {
				asking.visitAll(ctx, all[i%len(all)], 0, 1, turn, rest, took)
			}
		})
	}
	do()
	failed := took.failed // read this before stop, because stop makes requests fail
	stop()
	visiting.Wait()
	return took.spread(), failed
}

// changeOne adds a tenant through one node and removes it through the next node. After each of the two changes, it
// waits until all nodes know the change.
func changeOne(ctx context.Context, asking clients, all []*house, i int, added, removed *times) {
	name, host := fmt.Sprintf("new-%d", i), fmt.Sprintf("new-%d.example", i)
	began := time.Now()
	_, err := all[i%len(all)].node.Tenants().Put(ctx, tenant.Condition{}, tenant.Draft{Name: name, Hosts: []string{host}})
	if err == nil {
		err = awaitAll(ctx, asking, all, host, true)
	}
	added.add(time.Since(began), err)
	began = time.Now()
	_, err = all[(i+1)%len(all)].node.Tenants().Remove(ctx, name, tenant.Condition{})
	if err == nil {
		err = awaitAll(ctx, asking, all, host, false)
	}
	removed.add(time.Since(began), err)
}

// awaitAll waits until every node serves a host. If served is false, it waits until no node serves the host.
func awaitAll(ctx context.Context, asking clients, all []*house, host string, served bool) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	failures := make([]error, len(all))
	var waiting sync.WaitGroup
	for i, h := range all {
		waiting.Go(func() { failures[i] = await(ctx, asking, h.doors[0][0], host, served) })
	}
	waiting.Wait()
	return errors.Join(failures...)
}

func await(ctx context.Context, asking clients, url, host string, served bool) error {
	for {
		status, err := asking.get(ctx, url, visit{host: host})
		if err != nil || (status != http.StatusMisdirectedRequest) == served {
			return err
		}
		time.Sleep(200 * time.Microsecond)
	}
}

// measureStart starts another node and returns how long it takes until this node serves the last tenant.
func measureStart(ctx context.Context, asking clients, path, gossip string, tenants int) (time.Duration, error) {
	began := time.Now()
	n, err := start(ctx, func(c *config.Config) { member(c, members, path, gossip) })
	if err != nil {
		return 0, err
	}
	h := &house{node: n, doors: map[int][]string{}}
	err = h.open([]int{0})
	if err == nil {
		err = await(ctx, asking, h.doors[0][0], hostOf(tenants-1), true)
	}
	took := time.Since(began)
	return took, errors.Join(err, h.close())
}
