package httpcache

import (
	"strconv"
	"strings"

	"github.com/dunglas/httpsfv"
)

// targetedFields override Cache-Control. The first valid one wins (RFC 9213, section 2.2).
var targetedFields = []string{"Klatch-Cache-Control", "Cdn-Cache-Control"}

// parseTargeted parses a targeted field, which unlike Cache-Control is a structured dictionary. It returns false if the
// field is missing, empty or invalid (RFC 9213, section 2.1).
func parseTargeted(lines []string) (control, bool) {
	if len(lines) == 0 {
		return control{}, false
	}
	dictionary, err := httpsfv.UnmarshalDictionary(lines)
	if err != nil || len(dictionary.Names()) == 0 {
		return control{}, false
	}
	c := newControl()
	c.targeted = true
	for _, name := range dictionary.Names() {
		member, _ := dictionary.Get(name)
		item, _ := member.(httpsfv.Item) // an inner list has no value
		c.applyTyped(name, item.Value)
		if item.Params != nil { // "max-age=60; private" is valid here, with private as a parameter
			c.restrict(strings.Join(item.Params.Names(), " "))
		}
	}
	return c, true
}

// applyTyped records a directive with a structured value. A non-integer duration is treated as 0, making the response
// stale. A directive set to false is ignored.
func (c *control) applyTyped(name string, value any) {
	d := directive{name: name}
	switch value := value.(type) {
	case bool:
		if !value {
			return
		}
	case string:
		if name == "no-cache" || name == "private" {
			d.value = `"` + value + `"`
		}
	case int64:
		d.value = strconv.FormatInt(value, 10)
	}
	c.apply(d)
}

// parseSurrogate parses Surrogate-Control (W3C Edge Architecture). It supports no-store, max-age=60 and max-age=60+30,
// where 30 is the stale window in seconds. A ";name" suffix targets a directive at one cache. It returns false if no
// directive applies to this cache.
func parseSurrogate(lines []string, name string) (control, bool) {
	c := newControl()
	c.targeted = true
	eachDirective(lines, func(d directive) {
		var cache string
		if d.value == "" {
			d.name, cache, _ = strings.Cut(d.name, ";")
		} else {
			d.value, cache, _ = strings.Cut(d.value, ";")
		}
		if cache != "" && trim(cache) != name {
			return
		}
		switch strings.ToLower(d.name) {
		case "no-store":
			c.noStore = true
		case "max-age":
			if fresh, stale, ok := strings.Cut(d.value, "+"); ok {
				d.value = fresh
				c.staleWhileRevalidate, _ = parseSeconds(stale)
			}
			setOnce(&c.maxAge, d)
		}
	})
	return c, c.noStore || c.maxAge != absent
}
