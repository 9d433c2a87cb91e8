package caching

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"klatch/module/proxy/internal/inspect"
)

// entries describes this node's unpurged responses for a key. The disk tier cannot enumerate variants, so it is checked
// only for those in memory. onDisk is the variant on disk that r selects, or nil.
func (c *cache) entries(r *http.Request, key cacheKey, onDisk *object, epoch uint64) []inspect.CacheEntry {
	entries := map[string]inspect.CacheEntry{} // by variant
	if onDisk != nil {
		found := c.describe(onDisk, r.Header)
		found.Disk = true
		entries[onDisk.variant] = found
	}
	if e, ok := c.memory.entries.GetEntryQuietly(key); ok {
		for _, o := range e.Value.objects {
			if c.alive(o) && o.hasBody() {
				found := c.describe(o, r.Header)
				found.Memory = o.file == nil
				found.Disk = o.file != nil || c.readFromDisk(r.Context(), key, o.variant, nil, epoch) != nil
				entries[o.variant] = found
			}
		}
	}
	return slices.SortedFunc(maps.Values(entries), func(a, b inspect.CacheEntry) int {
		return strings.Compare(a.Variant, b.Variant)
	})
}

func (c *cache) describe(o *object, request http.Header) inspect.CacheEntry {
	now := c.opts.Now()
	found := inspect.CacheEntry{
		Variant: o.describeVariant(), Selected: o.Matches(request), Status: o.Status, Bytes: uint64(o.length()),
		Age: int64(o.Age(now) / time.Second),
	}
	if ttl := o.TTL(now); ttl > 0 && !c.softPurged(o) {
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
