package admin

import (
	"context"
	"slices"
	"strings"

	"klatch/cluster"
	"klatch/internal/http/problem"
	"klatch/internal/node"
	"klatch/internal/purge"
)

// Receipt tells which of the live nodes have acknowledged a change.
type Receipt struct {
	Acknowledged []string `json:"acknowledged"`
	Unconfirmed  []string `json:"unconfirmed"`
}

// Receipt returns the receipt for a change that all live nodes but the given ones have acknowledged.
func (s *Service) Receipt(unconfirmed []string) Receipt {
	r := Receipt{Acknowledged: []string{}, Unconfirmed: append([]string{}, unconfirmed...)}
	for _, m := range s.Cluster.Members() {
		if m.Alive && !slices.Contains(unconfirmed, m.Name) {
			r.Acknowledged = append(r.Acknowledged, m.Name)
		}
	}
	return r
}

// Summary describes the receipt to an operator.
func (r Receipt) Summary() string {
	text := "Confirmed by " + strings.Join(r.Acknowledged, ", ") + "."
	if len(r.Unconfirmed) > 0 {
		text += " Not yet by " + strings.Join(r.Unconfirmed, ", ") + ": it takes three seconds at most."
	}
	return text
}

// Purged is the result of a purge.
type Purged struct {
	Epoch uint64 `json:"epoch,string"` // the tenant's new epoch
	Receipt
	// Bound is the time after which unconfirmed nodes check the store before serving a page.
	Bound string `json:"bound"`
}

// Purge invalidates a tenant's cached pages on all nodes. It then notifies the subscribers of the URLs and, if user is
// not empty, of that user.
func (s *Service) Purge(ctx context.Context, t *node.Tenant, pages purge.Selector, user string) (Purged, error) {
	if s.ExpandURLs != nil {
		pages.URLs = s.ExpandURLs(t, pages.URLs)
	}
	scopes, err := pages.Scopes()
	if err != nil {
		return Purged{}, problem.BadRequest("%v.", err)
	}
	done, err := s.Purges.Purge(ctx, t.Space, scopes...)
	if err != nil {
		return Purged{}, err
	}
	if paths := pages.Paths(); len(paths) > 0 || user != "" {
		s.Announce(t.Space, paths, user)
	}
	return Purged{Epoch: done.Epoch, Receipt: s.Receipt(done.Unconfirmed), Bound: cluster.MaxLag.String()}, nil
}
