package proxy

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"klatch/httpcache"
	"klatch/internal/membership/inspect"
)

// Entries returns this node's unpurged cached responses for a URL. It never fetches.
//
// The disk tier cannot enumerate variants, so it is checked only for those in memory and for the variant that an empty
// request header selects.
func (p *Proxy) Entries(ctx context.Context, tenant string, target *url.URL) ([]inspect.CacheEntry, error) {
	epoch, err := p.opts.Purges.Current(ctx, tenant)
	if err != nil {
		return nil, fmt.Errorf("reading the purges: %w", err)
	}
	key := cacheKey{tenant, httpcache.Key(target.Scheme, target.Host, target)}
	entries := map[string]inspect.CacheEntry{} // by variant
	if e, ok := p.memory.entries.GetEntryQuietly(key); ok {
		for _, o := range e.Value.objects {
			if p.alive(o) {
				found := p.describe(o)
				found.Memory, found.Disk = true, p.readFromDisk(ctx, key, o.variant, nil, epoch) != nil
				entries[o.variant] = found
			}
		}
	}
	if o := p.readFromDisk(ctx, key, "", nil, epoch); o != nil && !entries[o.variant].Memory {
		found := p.describe(o)
		found.Disk = true
		entries[o.variant] = found
	}
	return slices.SortedFunc(maps.Values(entries), func(a, b inspect.CacheEntry) int {
		return strings.Compare(a.Variant, b.Variant)
	}), nil
}

func (p *Proxy) describe(o *object) inspect.CacheEntry {
	found := inspect.CacheEntry{
		Variant: o.describeVariant(), Status: o.Status, Bytes: uint64(o.length()), Received: o.Received,
	}
	if !p.softPurged(o) {
		found.Fresh = max(o.TTL(p.opts.Now()), 0)
	}
	return found
}

// describeVariant formats the selecting fields. All but well-known fields are redacted, as they may hold credentials.
func (o *object) describeVariant() string {
	var fields []string
	for _, name := range slices.Sorted(maps.Keys(o.Selecting)) {
		if name == "Accept-Encoding" && o.Transcodable() {
			continue
		}
		value := "(hidden)"
		switch name {
		case "Accept", "Accept-Charset", "Accept-Encoding", "Accept-Language", "Origin", "User-Agent":
			value = strings.Join(o.Selecting[name], ", ")
		}
		fields = append(fields, name+": "+value)
	}
	if fields == nil && o.variant != "" {
		fields = []string{"without " + strings.Join(o.Vary(), ", ")}
	}
	return fmt.Sprintf("%.300s", strings.Join(fields, "; "))
}
