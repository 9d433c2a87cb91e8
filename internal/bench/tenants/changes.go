package tenants

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"klatch/internal/bench"
	"klatch/internal/tenant"
)

const (
	clusterSize        = 3
	propagationTimeout = 10 * time.Second
	pollInterval       = 200 * time.Microsecond
)

// changes measures how long it takes to add a tenant to a cluster, to remove it, and to start another node.
func (r *run) changes(ctx context.Context) (err error) {
	dir, err := os.MkdirTemp("", "klatch-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.stopSites(), os.RemoveAll(dir)) }()
	file, tenants := filepath.Join(dir, "klatch.db"), slices.Max(r.Tenants)
	r.logf("starting three nodes with %d tenants", tenants)
	for i := range clusterSize {
		s, err := r.startSite(ctx, file, 0)
		if err == nil && i == 0 {
			err = s.populate(ctx, tenants, sessionsPerSite/20)
		}
		if err != nil {
			return err
		}
		s.visits = r.sites[0].visits
	}

	r.logf("adding and removing %d tenants", r.Changes)
	before, during := r.bystanders(r.Time, r.sites...), r.bystanders(0, r.sites...)
	added, removed := bench.NewRecorder(), bench.NewRecorder()
	// Each tenant is added through one node and removed through the next.
	changes := bench.Workload{Clients: 1, Requests: 2 * r.Changes, Do: func(ctx context.Context, _, n int) (err error) {
		name, add, recorder := fmt.Sprint("new-", n/2), n%2 == 0, added
		host, registry, start := name+".example", r.sites[(n+1)/2%clusterSize].Tenants(), time.Now()
		if add {
			_, err = registry.Put(ctx, tenant.Condition{}, tenant.Draft{Name: name, Hosts: []string{host}})
		} else {
			_, err = registry.Remove(ctx, name, tenant.Condition{})
			recorder = removed
		}
		if err == nil {
			err = r.await(ctx, host, add, r.sites...)
		}
		recorder.Add(time.Since(start), err)
		return err
	}}
	if err := errors.Join(before.Run(ctx), during.While(ctx, func() error { return changes.Run(ctx) })); err != nil {
		return err
	}
	r.result.Add, r.result.Remove = spreadOf(added), spreadOf(removed)
	r.result.Before, r.result.During = spreadOf(before.Recorder), spreadOf(during.Recorder)

	start := time.Now()
	s, err := r.startSite(ctx, file, 0)
	if err == nil {
		err = r.await(ctx, hostOf(tenants-1), true, s)
		r.result.Start = float64(time.Since(start).Milliseconds())
	}
	return err
}

// await waits until all sites serve a host or, if served is false, until all reject it.
func (r *run) await(ctx context.Context, host string, served bool, sites ...*site) error {
	ctx, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	return bench.Workload{Clients: len(sites), Requests: 1, Do: func(ctx context.Context, client, _ int) error {
		// A request without a session gets 404.
		request := bench.Request{URL: sites[client].servers[0].URL, Host: host}
		request.Accept = []int{http.StatusNotFound, http.StatusMisdirectedRequest}
		for {
			response, err := r.client.Send(ctx, request)
			if err != nil || (response.StatusCode != http.StatusMisdirectedRequest) == served {
				return err
			}
			time.Sleep(pollInterval)
		}
	}}.Run(ctx)
}
