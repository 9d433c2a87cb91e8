package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"klatch/cluster"
	"klatch/internal/http/problem"
	"klatch/internal/listener/authority"
	"klatch/internal/node"
	"klatch/internal/purge"
	"klatch/internal/tenant"
	"klatch/proto"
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
	Epoch uint64 `json:"epoch,string"` // the new epoch of the tenant or the cache
	Receipt
	// Bound is the time after which unconfirmed nodes check the store before serving an entry.
	Bound string `json:"bound"`
}

// Purge invalidates a tenant's cached pages on all nodes. It then notifies the subscribers of the URLs and, if user is
// not empty, of that user.
func (s *Service) Purge(ctx context.Context, t *node.Tenant, pages purge.Selector, user string) (Purged, error) {
	pages = pages.Trimmed()
	if err := pages.CheckTyped(); err != nil {
		return Purged{}, problem.BadRequest("%v.", err)
	}
	if err := s.checkHosts(t, pages); err != nil {
		return Purged{}, err
	}
	if s.ExpandURLs != nil {
		pages.URLs = s.ExpandURLs(t, pages.URLs)
	}
	scopes, err := pages.Scopes()
	if err != nil {
		return Purged{}, problem.BadRequest("%v.", err)
	}
	purged, err := s.purge(ctx, t.Space, scopes...)
	if err != nil {
		return Purged{}, err
	}
	if paths := pages.Paths(); len(paths) > 0 || user != "" {
		s.Announce(t.Space, paths, user)
	}
	return purged, nil
}

// maxParallelPurges limits the tenants that PurgeAllTenants purges at once.
const maxParallelPurges = 64

// PurgeAllTenants invalidates the cached pages of every tenant. It returns the nodes that have not confirmed all of it.
func (s *Service) PurgeAllTenants(ctx context.Context) (unconfirmed []string, err error) {
	tenants, _, err := s.Registry.List(ctx, "", math.MaxInt)
	if err != nil {
		return nil, err
	}
	tenants = append(tenants, &proto.Tenant{Name: proto.DefaultTenant})
	var mu sync.Mutex // guards unconfirmed and done
	done := 0
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxParallelPurges)
	for _, listed := range tenants {
		group.Go(func() error {
			t, err := s.Tenants.ByName(listed.Name)
			if errors.Is(err, tenant.ErrNotFound) { // it has just been removed
				return nil
			}
			if err != nil || ctx.Err() != nil {
				return cmp.Or(err, ctx.Err())
			}
			purged, err := s.Purge(ctx, t, purge.Selector{All: true}, "")
			if err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			done++
			unconfirmed = append(unconfirmed, purged.Unconfirmed...)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, fmt.Errorf("only %d of %d tenants were purged: %w", done, len(tenants), err)
	}
	slices.Sort(unconfirmed)
	return slices.Compact(unconfirmed), nil
}

// checkHosts refuses a purge of another tenant's URL in the default tenant. The caller has forgotten to select the
// tenant, and the page would stay cached.
func (s *Service) checkHosts(t *node.Tenant, pages purge.Selector) error {
	if t.Name != proto.DefaultTenant {
		return nil
	}
	for _, target := range append([]string{pages.Prefix}, pages.URLs...) {
		host := HostOf(target)
		if host == "" {
			continue
		}
		if owner, err := s.Tenants.ByHost(host); err == nil && owner.Name != t.Name {
			return problem.BadRequest("The host %s belongs to another tenant. Nothing was purged. "+
				"Select that tenant, for example with --tenant.", host)
		}
	}
	return nil
}

// HostOf returns the normalized host of an absolute HTTP URL, and "" for anything else.
func HostOf(text string) string {
	target, err := url.Parse(text)
	if err != nil || target.Scheme != "http" && target.Scheme != "https" {
		return ""
	}
	host, err := authority.Parse(target.Host)
	if err != nil {
		return ""
	}
	return host
}

func (s *Service) purge(ctx context.Context, space string, scopes ...string) (Purged, error) {
	done, err := s.Purges.Purge(ctx, space, scopes...)
	if err != nil {
		return Purged{}, err
	}
	return Purged{Epoch: done.Epoch, Receipt: s.Receipt(done.Unconfirmed), Bound: cluster.MaxLag.String()}, nil
}
