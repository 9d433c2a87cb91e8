package browse

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"klatch/cluster"
	"klatch/internal/cache"
	"klatch/internal/cache/purge"
	"klatch/internal/membership/inspect"
	"klatch/internal/record"
	"klatch/internal/sys/redact"
	"klatch/store"
)

// Entry describes a cached page or an entry of a Go cache, as it is on the node that has loaded it last.
type Entry struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"`  // the URL or the key, masked
	State   string    `json:"state"` // see inspect.Entry
	Bytes   uint64    `json:"bytes"`
	Loaded  time.Time `json:"loaded"`
	Expires time.Time `json:"expires"`
	Nodes   []string  `json:"nodes"` // all that have it in memory
	Values  []Value   `json:"values,omitempty"`

	url string
}

// Cache is a tenant's cached pages, or a Go cache.
type Cache struct {
	*Browser
	method cluster.Method[inspect.EntryQuery, inspect.Entries]
	space  string
	mask   func(string) string
}

// Pages returns the cached pages of the tenant with the given storage space.
func (b *Browser) Pages(space string) Cache { return Cache{b, inspect.PagesMethod, space, redact.URL} }

// GoCache returns the Go cache with the given name.
func (b *Browser) GoCache(name string) Cache {
	return Cache{b, inspect.GoEntriesMethod, name, redact.Name}
}

// Label identifies an entry from [Cache.Get] in the audit log.
func (c Cache) Label(e Entry) string {
	if e.url != "" {
		return e.Name
	}
	return fmt.Sprintf("%s in the Go cache %.64q", e.Name, c.space)
}

var entryID = regexp.MustCompile(`^[0-9a-f]{32}$`)

// List returns a page of the entries in the nodes' memory whose masked names start with prefix. The pages are in the
// order of the IDs, and the entries of each in the order of their names. It returns store.ErrNotFound for a Go cache if
// all nodes reply and none has it.
func (c Cache) List(ctx context.Context, prefix string, paging record.Paging) (page record.Page[Entry], err error) {
	limit := cmp.Or(paging.Limit, record.DefaultLimit)
	switch {
	case limit < 0 || limit > record.MaxLimit:
		return page, fmt.Errorf("%w: limit %d: use 1 to %d", record.ErrInvalidPaging, limit, record.MaxLimit)
	case paging.Cursor != "" && !entryID.MatchString(paging.Cursor):
		return page, fmt.Errorf("%w: unknown cursor: start again without it", record.ErrInvalidPaging)
	}
	page = c.survey(ctx,
		inspect.EntryQuery{Prefix: redact.Filter(prefix, c.mask), From: paging.Cursor, Limit: limit + 1})
	if len(page.Items) == 0 && page.Missing == nil && c.method.Name == inspect.GoEntriesMethod.Name {
		return page, c.checkGoCache(ctx, c.space)
	}
	if len(page.Items) > limit {
		page.Items, page.Next = page.Items[:limit], page.Items[limit].ID
	}
	slices.SortStableFunc(page.Items, func(a, b Entry) int { return strings.Compare(a.Name, b.Name) })
	return page, nil
}

// Get returns one entry, with its values if reveal is set.
func (c Cache) Get(ctx context.Context, id string, reveal bool) (Entry, error) {
	if !entryID.MatchString(id) {
		return Entry{}, fmt.Errorf("%w: this is not the ID of an entry", store.ErrNotFound)
	}
	switch found := c.survey(ctx, inspect.EntryQuery{From: id, Limit: 1, Exact: true, Reveal: reveal}); {
	case len(found.Items) > 0:
		return found.Items[0], nil
	case found.Missing != nil:
		return Entry{}, fmt.Errorf("%w: no reply from %s", ErrIncomplete, strings.Join(found.Missing, ", "))
	case found.Partial:
		return Entry{}, fmt.Errorf("%w: the cache is too large to search in time", ErrIncomplete)
	}
	return Entry{}, fmt.Errorf("%w: no node has this entry in memory", store.ErrNotFound)
}

// survey merges the entries of all nodes, in the order of their IDs.
func (c Cache) survey(ctx context.Context, q inspect.EntryQuery) (page record.Page[Entry]) {
	q.Space = c.space
	survey, byID := inspect.SurveyAll(ctx, c.Peers, c.method, q), map[string]Entry{}
	for _, reply := range survey.Replies {
		page.Partial = page.Partial || reply.Value.Partial
		for _, e := range reply.Value.List {
			merged := byID[e.ID]
			if merged.Nodes == nil || e.Loaded.After(merged.Loaded) {
				merged = Entry{
					ID: e.ID, Name: e.Name, State: e.State, Bytes: uint64(e.Bytes), Nodes: merged.Nodes, url: e.URL,
					Loaded: e.Loaded.UTC(), Expires: e.Expires.UTC(),
				}
				for _, v := range e.Values {
					merged.Values = append(merged.Values, newValue(v.Name, v.Data))
				}
			}
			merged.Nodes = append(merged.Nodes, reply.Member)
			byID[e.ID] = merged
		}
	}
	page.Items = slices.SortedFunc(maps.Values(byID), func(a, b Entry) int { return strings.Compare(a.ID, b.ID) })
	page.Missing = survey.Missing
	return page
}

// Invalidate drops an entry from [Cache.Get] on all nodes, and returns those that have not confirmed it. For a page,
// that includes all variants, the disk tier, and the same path on the tenant's other hosts.
func (c Cache) Invalidate(ctx context.Context, e Entry) (unconfirmed []string, err error) {
	if e.url == "" {
		return c.invalidate(ctx, c.space, e.ID)
	}
	target, err := url.Parse(e.url)
	if err != nil {
		return nil, fmt.Errorf("the URL %s is malformed", e.Name)
	}
	receipt, err := c.Purges.Purge(ctx, c.space, purge.ScopeOfURL("", target))
	if err == nil && e.Name == e.url {
		c.Announce(c.space, []string{target.RequestURI()}, "")
	}
	return receipt.Unconfirmed, err
}

// Explain explains an anonymous request for a page from [Cache.Get].
func (e Entry) Explain(ctx context.Context, explain inspect.Explainer, tenant string) (inspect.Explanation, error) {
	x, err := explain(ctx, inspect.CacheQuery{Tenant: tenant, Request: inspect.CacheRequest{URL: e.url}})
	for i := range x.Nodes {
		if e.Name != e.url && x.Nodes[i].Key != "" {
			x.Nodes[i].Key = e.Name
		}
	}
	return x, err
}

// GoCacheSummary describes a Go cache. Its numbers are the sums over the nodes, and include invalidated entries that
// have not been evicted yet.
type GoCacheSummary struct {
	Name    string   `json:"name"`
	Entries uint64   `json:"entries"`
	Bytes   uint64   `json:"bytes"`
	Hits    uint64   `json:"hits"`
	Misses  uint64   `json:"misses"`
	Nodes   []string `json:"nodes"`
}

// GoCaches returns the Go caches of all nodes, sorted by name, and the nodes that did not reply.
func (b *Browser) GoCaches(ctx context.Context) (all []GoCacheSummary, missing []string) {
	survey, byName := inspect.SurveyAll(ctx, b.Peers, inspect.GoCachesMethod, struct{}{}), map[string]GoCacheSummary{}
	for _, reply := range survey.Replies {
		for _, c := range reply.Value {
			sum := byName[c.Name]
			byName[c.Name] = GoCacheSummary{
				c.Name, sum.Entries + c.Entries, sum.Bytes + c.Bytes, sum.Hits + c.Hits, sum.Misses + c.Misses,
				append(sum.Nodes, reply.Member),
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		all = append(all, byName[name])
	}
	return all, survey.Missing
}

// InvalidateGoCache is like [Cache.Invalidate], for all entries of a Go cache that some node has.
func (b *Browser) InvalidateGoCache(ctx context.Context, name string) (unconfirmed []string, err error) {
	if err := b.checkGoCache(ctx, name); err != nil {
		return nil, err
	}
	return b.invalidate(ctx, name, "")
}

// checkGoCache returns store.ErrNotFound unless some node has a Go cache with the given name.
func (b *Browser) checkGoCache(ctx context.Context, name string) error {
	if all, _ := b.GoCaches(ctx); !slices.ContainsFunc(all, func(c GoCacheSummary) bool { return c.Name == name }) {
		return fmt.Errorf("%w: no node has a Go cache named %.64q", store.ErrNotFound, name)
	}
	return nil
}

func (b *Browser) invalidate(ctx context.Context, name, id string) (unconfirmed []string, err error) {
	space, scope := cache.PurgeScope(name, id)
	receipt, err := b.Purges.Purge(ctx, space, scope)
	return receipt.Unconfirmed, err
}
