package console

import (
	"cmp"
	"html/template"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"klatch/internal/admin"
	"klatch/internal/node/agent"
	"klatch/internal/telemetry/health"
)

// maxDrawn is the most application servers that the picture shows before it is expanded.
const maxDrawn = 6

// picture is the system in three tiers: the application servers, the nodes and the store.
type picture struct {
	Applications folded[agent.Application]
	Incomplete   bool // there may be more application servers

	Ring template.HTML // empty if there are too many nodes
	Grid []row         // in place of Ring

	Store storeBox
}

func newPicture(nodes []admin.Node, problems []admin.Problem, now time.Time) picture {
	applications := applicationsOf(nodes)
	p := picture{
		Applications: fold(applications[:min(len(applications), agent.MaxApplications)], maxDrawn),
		Incomplete:   len(applications) >= agent.MaxApplications,
		Store:        storeOf(nodes, problems),
	}
	if len(nodes) <= maxInRing {
		p.Ring = ring(nodes, now)
	} else {
		p.Grid = rowsOf(nodes, now)
	}
	return p
}

// applicationsOf returns the application servers of all nodes, sorted by token and address.
func applicationsOf(nodes []admin.Node) []agent.Application {
	all := map[agent.Application]bool{}
	for _, n := range nodes {
		if !n.Alive || n.Silent { // its report is out of date
			continue
		}
		host, err := netip.ParseAddrPort(n.Address)
		for _, a := range n.Applications {
			if a.Address.IsLoopback() && err == nil { // or the callers of all sidecars would count as one
				a.Address = host.Addr()
			}
			all[a] = true
		}
	}
	return slices.SortedFunc(maps.Keys(all), func(a, b agent.Application) int {
		return cmp.Or(cmp.Compare(a.Token, b.Token), a.Address.Compare(b.Address))
	})
}

// storeBox is the store in the picture.
type storeBox struct {
	Name    string
	URL     string // as this node has it, without the password
	Problem string // the name of the store's worst problem, if any
}

// storeNames maps the schemes of store URLs to names.
var storeNames = map[string]string{
	"cluster": "Embedded store", "sqlite": "SQLite", "etcd": "etcd", "etcds": "etcd",
	"postgres": "PostgreSQL", "postgresql": "PostgreSQL", "couchbase": "Couchbase", "couchbases": "Couchbase",
}

// storeProblems are about the store itself, and not about one node's settings or disk.
var storeProblems = []health.Kind{
	health.StoreLost, health.StoreReplaced, health.StoreRestoring, health.NoQuorum, health.StoreWaiting,
	health.Bootstrapping,
	health.StoreDown, health.StoreReadOnly, health.StorePartial, health.StandbyMissing, health.StoreRolledBack,
	health.StoreCorrupt, health.CompactionDenied, health.StoreFull, health.StoreUnsafe, health.MemberAway,
	health.MemberFailed,
}

// storeOf describes this node's store. problems has the worst one first.
func storeOf(nodes []admin.Node, problems []admin.Problem) storeBox {
	var box storeBox
	if i := slices.IndexFunc(nodes, func(n admin.Node) bool { return n.Self }); i >= 0 {
		box.URL = nodes[i].Meta.Store
	}
	scheme, _, _ := strings.Cut(box.URL, ":")
	box.Name = cmp.Or(storeNames[scheme], "Store")
	for _, p := range problems {
		if slices.ContainsFunc(storeProblems, func(kind health.Kind) bool { return kind.Name == p.Name }) {
			box.Problem = p.Name
			break
		}
	}
	return box
}
