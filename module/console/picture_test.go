package console

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/admin"
	"klatch/internal/node/agent"
)

// calledBy returns a cluster on PostgreSQL whose nodes are all called from the given addresses.
func calledBy(nodes int, addresses ...string) []admin.Node {
	all := make([]admin.Node, nodes)
	for i := range all {
		n := &all[i]
		n.Member = cluster.Member{Name: fmt.Sprint("n", i), Address: fmt.Sprintf("10.0.0.%d:7946", i), Alive: true}
		n.Self = i == 0
		n.Meta.Store = "postgres://db/klatch"
		for _, address := range addresses {
			n.Applications = append(n.Applications, agent.Application{Address: netip.MustParseAddr(address)})
		}
	}
	return all
}

func TestPictureShowsEachPartOnce(t *testing.T) {
	r := request{console: withoutCluster()}
	for _, nodes := range []int{1, 2, maxInRing, 30} {
		for _, servers := range []int{0, 1, 100, 1000} {
			var addresses []string
			for i := range servers {
				addresses = append(addresses, fmt.Sprint("2001:db8::", i))
			}
			data := newOverview(calledBy(nodes, addresses...), time.Now())
			page, err := r.render("overview", "main", frame{Data: data})
			if err != nil {
				t.Fatal(err)
			}
			for text, want := range map[string]int{
				"2001:db8::": min(servers, agent.MaxApplications), "/nodes#": nodes, "PostgreSQL": 1,
			} {
				if got := strings.Count(page, text); got != want {
					t.Errorf("%d nodes, %d servers: got %q %d times, want %d", nodes, servers, text, got, want)
				}
			}
		}
	}
}

func TestPictureNamesCallersOfSidecarsByHost(t *testing.T) {
	nodes := calledBy(3, "127.0.0.1", "10.0.0.1")
	nodes[2].Alive = false
	if got, want := fmt.Sprint(applicationsOf(nodes)), "[{10.0.0.0 } {10.0.0.1 }]"; got != want {
		t.Errorf("applicationsOf() = %s, want %s", got, want)
	}
}

func TestPictureShowsWorstProblemOfStore(t *testing.T) {
	nodes := calledBy(1)
	nodes[0].Problems = []agent.Problem{{Name: "cpu-low"}, {Name: "store-unsafe"}, {Name: "store-full"}}
	if got := newOverview(nodes, time.Now()).Picture.Store.Problem; got != "store-full" {
		t.Errorf("the store's problem = %q, want store-full", got)
	}
}
