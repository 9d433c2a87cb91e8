//go:build e2e && linux

package bench

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"text/tabwriter"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
	"klatch/test/applications"
)

var beforeClients = flag.String("before.clients", "", "absolute `path` of another checkout, to compare its client")

// BenchmarkApplicationCPU compares the CPU time per request of one application on Redis, on klatch, and on the
// framework's in-memory store. That store cannot be shared, so every deployment has one process and no load balancer.
func BenchmarkApplicationCPU(b *testing.B) {
	b.Run("express", func(b *testing.B) { compareCPU(b, applications.Express) })
	b.Run("django", func(b *testing.B) { compareCPU(b, djangoOnWSGI(), pythonAlternatives(b)) })
	b.Run("flask", func(b *testing.B) { compareCPU(b, applications.Flask, pythonAlternatives(b)) })
	b.Run("fastapi", func(b *testing.B) { compareCPU(b, applications.FastAPI, pythonAlternatives(b)) })
}

// compareCPU prints a table for each share of writes. stockEnv is added to the environment of the stock stores.
func compareCPU(b *testing.B, app applications.Application, stockEnv ...string) {
	start := func(name string, store []int, env ...string) deployment {
		server := app.StartAlone(b, env...)
		return deployment{name: name, url: "http://" + server.Address, servers: []int{server.PID()}, store: store}
	}
	redis, redisPIDs := startDurableRedis(b, 0)
	one, three := startKlatch(b, 1), startKlatch(b, 3)
	deployments := []deployment{
		start("Redis", redisPIDs, append(stockEnv, "SESSIONS=redis", "REDIS_URL=redis://"+redis)...),
		start("klatch, 1 node", pids(one), "KLATCH_NODES="+nodeURLs(one)),
		start("klatch, 3 nodes", pids(three), "KLATCH_NODES="+nodeURLs(three)),
		start("in memory", nil, append(stockEnv, "SESSIONS=memory")...),
	}
	if app.Name == applications.Flask.Name {
		env := append(stockEnv, "SESSIONS=no-refresh-redis", "REDIS_URL=redis://"+redis)
		deployments = append(deployments, start("Redis, no refresh", redisPIDs, env...))
	}
	if *beforeClients != "" {
		deployments = append(deployments, startBefore(b, app, one))
	}
	warmUp(b, deployments)
	for _, requestsPerWrite := range []int{5, 20} {
		b.Run(fmt.Sprint("1-in-", requestsPerWrite), func(b *testing.B) {
			printCPU(b, deployments, takeTurns(b, deployments, typical, 100/requestsPerWrite))
		})
	}
}

// startBefore starts an application with the client of the checkout in -before.clients.
func startBefore(b *testing.B, app applications.Application, node testcluster.Cluster, env ...string) deployment {
	server := &applications.Server{Name: "n1", Address: testkit.ReserveAddress(b), Checkout: *beforeClients}
	app.StartServer(b, server, append(env, "KLATCH_NODES="+nodeURLs(node))...)
	return deployment{
		name: "before, 1 node", url: "http://" + server.Address, servers: []int{server.PID()}, store: pids(node),
	}
}

// printCPU prints medians over the rounds. A ratio is the CPU time of the first deployment divided by that of another
// in the same round, so higher is better.
func printCPU(b *testing.B, deployments []deployment, results []turns) {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\t\tapplication µs\tRedis ÷ this (quartiles; range)\t"+
		"with the store µs\tRedis ÷ this (quartiles; range)\trequests/s\tlost updates")
	for i, r := range results {
		fmt.Fprintf(table, "\t%s\t%.0f\t%s\t%.0f\t%s\t%.0f\t%d of %d\n", deployments[i].name,
			median(r.serverCPU), spread(ratios(results[0].serverCPU, r.serverCPU)),
			median(r.totalCPU), spread(ratios(results[0].totalCPU, r.totalCPU)),
			median(r.perSecond), r.lost, r.updates)
		if r.errors > 0 {
			b.Errorf("%s: %d requests failed, so its figures are not comparable", deployments[i].name, r.errors)
		}
	}
	check(b, table.Flush())
}

// spread formats the median, the quartiles and the range.
func spread(values []float64) string {
	sorted := slices.Sorted(slices.Values(values))
	quarter, last := len(sorted)/4, len(sorted)-1
	return fmt.Sprintf("%.2f (%.2f to %.2f; %.2f to %.2f)",
		median(sorted), sorted[quarter], sorted[last-quarter], sorted[0], sorted[last])
}
