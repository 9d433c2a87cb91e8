package tenants

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"klatch/internal/clock"
	"klatch/internal/loadgen"
)

const (
	clusterSize        = 3
	propagationTimeout = 10 * time.Second
	pollInterval       = 200 * time.Microsecond
)

// changes measures how long it takes to add a tenant to a cluster, to remove it, and to start another node.
func (r run) changes() {
	store, tenants := "sqlite:"+filepath.Join(r.TempDir(), "klatch.db"), slices.Max(r.Tenants)
	r.Step("starting three nodes with %d tenants", tenants)
	first := startSite(r.Runner, store, nil, 0)
	first.populate(tenants, sessionsPerSite/20)
	sites, seeds := []*site{first}, []string{first.gossip}
	for range clusterSize - 1 {
		s := startSite(r.Runner, store, seeds, 0)
		s.visits = first.visits
		sites = append(sites, s)
	}

	r.Step("adding and removing %d tenants", r.Changes)
	var added, removed loadgen.Recorder
	r.Before = r.idle(r.Time, sites...)
	r.During = r.bystanders(func() {
		for i := range r.Changes { // each tenant is added through one node and removed through the next
			name := fmt.Sprint("new-", i)
			host, start := name+".example", time.Now()
			sites[i%clusterSize].put(tenant{Name: name, Hosts: []string{host}})
			r.await(host, true, sites...)
			added.Add(time.Since(start), nil)

			start = time.Now()
			r.Send(loadgen.Request{Method: http.MethodDelete, URL: sites[(i+1)%clusterSize].tenantsURL + "/" + name})
			r.await(host, false, sites...)
			removed.Add(time.Since(start), nil)
		}
	}, sites...)
	r.Add, r.Remove = spreadOf(&added), spreadOf(&removed)

	start := time.Now()
	r.await(hostOf(tenants-1), true, startSite(r.Runner, store, seeds, 0))
	r.Start = float64(time.Since(start).Milliseconds())
}

// await waits until all sites serve a host or, if served is false, until all reject it.
func (r run) await(host string, served bool, sites ...*site) {
	ctx, cancel := context.WithTimeout(r.Context, propagationTimeout)
	defer cancel()
	r.Run(loadgen.Workload{Clients: len(sites), Requests: 1, Do: func(client, _ int) {
		// A request without a session gets 404.
		request := loadgen.Request{
			URL: sites[client].urls[0], Host: host, Accept: []int{http.StatusNotFound, http.StatusMisdirectedRequest},
		}
		for (r.Send(request).StatusCode != http.StatusMisdirectedRequest) != served {
			r.Check(clock.Sleep(ctx, pollInterval))
		}
	}})
}
