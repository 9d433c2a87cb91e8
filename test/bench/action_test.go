//go:build e2e && linux

package bench

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"os"
	"sync/atomic"
	"testing"
	"text/tabwriter"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
	"klatch/test/applications"
)

// actionVisitors is how many visitors send actions at once. Each has its own session, so none waits for a turn.
const actionVisitors = 4

// BenchmarkActionCPU compares the CPU time of an uncontended action with that of another release, on SQLite. The flags
// -before and -before.clients name that release's node and its checkout. Each release has its own node and server.
// Both run at the same time, so that other work on the machine affects them alike.
func BenchmarkActionCPU(b *testing.B) {
	if *before == "" || *beforeClients == "" {
		b.Fatal("set BEFORE to a klatch binary, and -before.clients to its checkout")
	}
	for _, app := range []applications.Application{
		applications.Go, applications.Express, djangoOnWSGI(), applications.Flask, applications.FastAPI,
		applications.Tomcat, applications.Jetty,
	} {
		b.Run(app.Name, func(b *testing.B) {
			sites := []*actionSite{
				startActionSite(b, app, *before, *beforeClients),
				startActionSite(b, app, testcluster.Binary(b, "klatch"), ""),
			}
			for range *warmUpTime / turnTime {
				sendActions(b, sites)
			}
			for b.Loop() {
				measureActions(b, sites)
			}
			b.ReportMetric(0, "ns/op") // hides the duration of a round
			printActionCPU(b, sites[0], sites[1])
		})
	}
}

// actionSite is one application server, its node and its visitors. The series have one element per round.
type actionSite struct {
	deployment
	visitors []*loadgen.Runner

	serverCPU, nodeCPU, totalCPU []float64 // in µs per request
}

func startActionSite(b *testing.B, app applications.Application, program, checkout string) *actionSite {
	s := new(actionSite)
	server := &applications.Server{Name: "n1", Address: testkit.ReserveAddress(b), Checkout: checkout}
	if app.Name == applications.Go.Name { // it embeds its node
		settings, err := json.Marshal(map[string]string{"store.url": testcluster.SQLite(b)})
		check(b, err)
		app.StartServer(b, server, "SETTINGS="+string(settings))
	} else {
		node := startCluster(b, 1, testcluster.SQLite(b), func(n *testcluster.Node) []string {
			n.Program = program
			return nil
		})
		s.store = pids(node)
		app.StartServer(b, server, "KLATCH_NODES="+nodeURLs(node), "JDK_JAVA_OPTIONS=-Xms1g -Xmx1g")
	}
	s.url = "http://" + server.Address
	s.servers = []int{server.PID()}
	for range actionVisitors {
		jar, err := cookiejar.New(nil)
		check(b, err)
		client := &http.Client{Jar: jar, Transport: &http.Transport{}, Timeout: testcluster.Timeout}
		b.Cleanup(client.CloseIdleConnections)
		visitor := &loadgen.Runner{Context: b.Context(), Client: client}
		fill := fmt.Sprintf("%s/app?attributes=%d&size=%d", s.url, typical.attributes, typical.bytes)
		_, err = visitor.Try(b.Context(), loadgen.Request{Method: http.MethodPost, URL: fill})
		check(b, err)
		s.visitors = append(s.visitors, visitor)
	}
	return s
}

// sendActions lets all visitors increment a number for turnTime, and counts the requests of each site. A random value
// would be a stamp, so its route would take no turns.
func sendActions(b *testing.B, sites []*actionSite) []atomic.Int64 {
	requests := make([]atomic.Int64, len(sites))
	workload := loadgen.Workload{Clients: len(sites) * actionVisitors, Duration: turnTime}
	generate(b, workload, func(client, _ int) error {
		s := sites[client%len(sites)]
		requests[client%len(sites)].Add(1)
		increment := loadgen.Request{Method: http.MethodPut, URL: s.url + "/app?name=count&add=1"}
		_, err := s.visitors[client/len(sites)].Try(b.Context(), increment)
		return err
	})
	return requests
}

// measureActions adds a round to each site.
func measureActions(b *testing.B, sites []*actionSite) {
	var servers, nodes []float64
	for _, s := range sites {
		servers = append(servers, familyCPUSeconds(b, s.servers))
		nodes = append(nodes, familyCPUSeconds(b, s.store))
	}
	requests := sendActions(b, sites)
	for i, s := range sites {
		count := float64(requests[i].Load())
		serverCPU := 1e6 * (familyCPUSeconds(b, s.servers) - servers[i]) / count
		nodeCPU := 1e6 * (familyCPUSeconds(b, s.store) - nodes[i]) / count
		s.serverCPU = append(s.serverCPU, serverCPU)
		s.nodeCPU = append(s.nodeCPU, nodeCPU)
		s.totalCPU = append(s.totalCPU, serverCPU+nodeCPU)
	}
}

// printActionCPU prints medians over the rounds, and the ratio of the totals in the same round.
func printActionCPU(b *testing.B, before, now *actionSite) {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\tµs per action\tapplication\tnode\tboth\tklatch ÷ before (quartiles; range)")
	row := func(name string, s *actionSite, ratio string) {
		fmt.Fprintf(table, "\t%s\t%.0f\t%.0f\t%.0f\t%s\n",
			name, median(s.serverCPU), median(s.nodeCPU), median(s.totalCPU), ratio)
	}
	row("before", before, "")
	row("klatch", now, spread(ratios(now.totalCPU, before.totalCPU)))
	check(b, table.Flush())
}
