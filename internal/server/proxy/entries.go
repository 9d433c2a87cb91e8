package proxy

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"klatch/internal/membership/inspect"
	"klatch/internal/sys/redact"
)

// entries describes this node's unpurged responses for a key. The disk tier cannot enumerate variants, so it is checked
// only for those in memory. onDisk is the variant on disk that r selects, or nil.
func (p *Proxy) entries(r *http.Request, key cacheKey, onDisk *object, epoch uint64) []inspect.CacheEntry {
	entries := map[string]inspect.CacheEntry{} // by variant
	if onDisk != nil {
		found := p.describe(onDisk, r.Header)
		found.Disk = true
		entries[onDisk.variant] = found
	}
	if e, ok := p.memory.entries.GetEntryQuietly(key); ok {
		for _, o := range e.Value.objects {
			if p.alive(o) && o.hasBody() {
				found := p.describe(o, r.Header)
				found.Memory = o.file == nil
				found.Disk = o.file != nil || p.readFromDisk(r.Context(), key, o.variant, nil, epoch) != nil
				entries[o.variant] = found
			}
		}
	}
	return slices.SortedFunc(maps.Values(entries), func(a, b inspect.CacheEntry) int {
		return strings.Compare(a.Variant, b.Variant)
	})
}

func (p *Proxy) describe(o *object, request http.Header) inspect.CacheEntry {
	now := p.opts.Now()
	found := inspect.CacheEntry{
		Variant: o.describeVariant(), Selected: o.Matches(request), Status: o.Status, Bytes: uint64(o.length()),
		Age: int64(o.Age(now) / time.Second),
	}
	if ttl := o.TTL(now); ttl > 0 && !p.softPurged(o) {
		found.TTL = int64((ttl + time.Second - 1) / time.Second)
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

// Pages lists the URLs for which this node has a response in memory. A prefix that begins with a slash applies to the
// path. It counts as no use; see [inspect.FirstEntries] for its cost.
func (p *Proxy) Pages(ctx context.Context, q inspect.EntryQuery) (inspect.Entries, error) {
	if _, err := p.opts.Purges.Latest(ctx, q.Space); err != nil {
		return inspect.Entries{}, err
	}
	type page struct {
		url string
		*entry
	}
	all := func(yield func(string, page) bool) {
		for key, e := range p.memory.entries.All() {
			if key.tenant != q.Space {
				continue
			}
			url, _, _ := strings.Cut(key.url, "#") // see httpcache.PartitionedKey
			if sum := sha256.Sum256([]byte(url)); !yield(hex.EncodeToString(sum[:16]), page{url, e}) {
				return
			}
		}
	}
	now := p.opts.Now()
	return inspect.FirstEntries(ctx, q, all, func(e page) (inspect.Entry, bool) {
		subject := e.url
		if _, rest, _ := strings.Cut(e.url, "://"); strings.HasPrefix(q.Prefix, "/") {
			subject = rest[max(strings.IndexByte(rest, '/'), 0):]
		}
		if !redact.Matches(subject, q.Prefix, redact.URL) {
			return inspect.Entry{}, false
		}
		i := slices.IndexFunc(e.objects, func(o *object) bool { return o.hasBody() && p.alive(o) })
		if i < 0 {
			return inspect.Entry{}, false
		}
		o := e.objects[i] // the newest variant
		found := inspect.Entry{
			Name: redact.URL(e.url), State: "fresh", Bytes: int(o.length()),
			Loaded: o.Received, Expires: now.Add(o.TTL(now)),
		}
		if o.TTL(now) <= 0 || p.softPurged(o) {
			found.State = "stale"
		}
		if q.Exact {
			found.URL = e.url
		}
		if q.Exact && q.Reveal {
			found.Values = o.reveal()
		}
		return found, true
	}), nil
}

// reveal returns the response's fields except cookies, and the beginning of its body if that is in memory and not
// compressed.
func (o *object) reveal() (values []inspect.Value) {
	for _, name := range slices.Sorted(maps.Keys(o.Header)) {
		if name != "Set-Cookie" {
			values = append(values, inspect.Value{Name: name, Data: []byte(strings.Join(o.Header[name], ", "))})
		}
	}
	if len(o.body) > 0 && o.Header["Content-Encoding"] == nil {
		values = append(values, inspect.Value{Name: "body", Data: o.body[:min(len(o.body), inspect.MaxRevealed)]})
	}
	return values
}
