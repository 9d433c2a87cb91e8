package browse

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"klatch/internal/keyspace"
	"klatch/internal/membership/inspect"
	"klatch/internal/record"
	"klatch/proto"
)

// DefaultTop is the default length of a ranking. The maximum is [record.MaxRanked].
const DefaultTop = 10

// minHotRate is the lowest rate, per second, that does not round to zero in the console and the CLI.
const minHotRate = 0.05

// Top holds the rankings of the cluster, each with its highest item first.
type Top struct {
	Largest   []Ranked        `json:"largest"`
	Scan      Scan            `json:"scan"` // the source of Largest
	Hottest   []Ranked        `json:"hottest"`
	Contended []Ranked        `json:"contended"`
	Quotas    []inspect.Quota `json:"quotas"`
	Missing   []string        `json:"missing,omitempty"` // nodes that did not reply
}

// Scan describes a search for the largest records; see [record.Scan].
type Scan struct {
	Node       string    `json:"node,omitempty"`
	Finished   time.Time `json:"finished,omitzero"`
	Examined   int       `json:"examined"`
	Pending    bool      `json:"pending,omitempty"`
	FromMemory bool      `json:"fromMemory,omitempty"`
	Error      string    `json:"error,omitempty"`
}

// Ranked is an item of a ranking; see [record.Ranked].
type Ranked struct {
	Tenant string `json:"tenant"`
	Kind   string `json:"kind"` // session, user, document or key
	ID     string `json:"id"`   // as in the listing of the kind; empty for a session that no node has cached
	Name   string `json:"name"` // for a Redis key, its masked name; otherwise ID, if that is set

	Bytes     uint64  `json:"bytes,omitempty"`
	Reads     float64 `json:"reads,omitempty"`
	Writes    float64 `json:"writes,omitempty"`
	Waits     uint64  `json:"waits,omitempty"`
	Conflicts uint64  `json:"conflicts,omitempty"`
}

// Top sums the nodes' rankings for a tenant, or for all if tenant is empty. Each has at most limit items.
func (b *Browser) Top(ctx context.Context, tenant string, limit int) Top {
	survey := inspect.SurveyAll(ctx, b.Peers, inspect.TopMethod, inspect.Subject{Tenant: tenant})
	top := Top{
		Scan:   Scan{Error: "no node can scan the store now"},
		Quotas: []inspect.Quota{}, Missing: survey.Missing,
	}
	var largest, hottest, contended []record.Ranked
	for _, reply := range survey.Replies {
		node := reply.Value
		hottest, contended = append(hottest, node.Hottest...), append(contended, node.Contended...)
		if s := node.Largest; s != nil {
			largest = s.Records
			top.Scan = Scan{reply.Member, s.Finished.UTC(), s.Examined, s.Pending, s.FromMemory, s.Error}
		}
		if len(node.Quotas) > 0 {
			top.Quotas = node.Quotas[:min(len(node.Quotas), limit)]
		}
	}
	names := map[proto.Key]string{} // a node knows a name only while it caches the record
	for _, r := range slices.Concat(largest, hottest, contended) {
		names[r.Key] = cmp.Or(names[r.Key], r.Name)
	}
	ranking := func(parts []record.Ranked) []Ranked {
		items := []Ranked{}
		for _, r := range record.Rank(sumByKey(parts), limit) {
			items = append(items, b.ranked(r, names[r.Key]))
		}
		return items
	}
	top.Largest, top.Hottest, top.Contended = ranking(largest), ranking(hottest), ranking(contended)
	top.Hottest = slices.DeleteFunc(top.Hottest, func(r Ranked) bool { return max(r.Reads, r.Writes) < minHotRate })
	return top
}

func sumByKey(parts []record.Ranked) []record.Ranked {
	sums := map[proto.Key]record.Ranked{}
	for _, r := range parts {
		sum := sums[r.Key]
		r.Reads, r.Writes = r.Reads+sum.Reads, r.Writes+sum.Writes
		r.Waits, r.Conflicts = r.Waits+sum.Waits, r.Conflicts+sum.Conflicts
		sums[r.Key] = r
	}
	return slices.Collect(maps.Values(sums))
}

func (b *Browser) ranked(r record.Ranked, name string) Ranked {
	id := cmp.Or(name, r.Key.ID)
	item := Ranked{
		Tenant: proto.TenantName(r.Key.Tenant), Kind: r.Key.Kind.String(), ID: id, Name: id,
		Bytes: uint64(r.Bytes), Reads: r.Reads, Writes: r.Writes, Waits: r.Waits, Conflicts: r.Conflicts,
	}
	switch r.Key.Kind {
	case proto.KindSession:
		if name == "" { // no node has such a session, so this may be a cookie's secret
			item.ID, item.Name = "", "(ended or unknown)"
		}
	case proto.KindUser:
		item.Kind = "user"
	case proto.KindValue:
		key := b.describe(keyspace.Identify(r.Key.ID, name))
		item.Kind, item.ID, item.Name = "key", key.ID, key.Name
	}
	return item
}
