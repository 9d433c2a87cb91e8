package races

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// lockSetting is how a framework's users lock paths.
type lockSetting struct {
	format string
	quoted bool // the paths are strings in a list, and not one text with commas
}

var lockSettings = map[string]lockSetting{
	"tomcat":      {`lockPaths="%s"`, false},
	"spring-boot": {`klatch.lock-paths=%s`, false},
	"express":     {`lockPaths: [%s]`, true},
	"django":      {`"LOCK_PATHS": [%s]`, true},
	"flask":       {`KLATCH_LOCK_PATHS = [%s]`, true},
	"asgi":        {`lock_paths=[%s]`, true},
	Go:            {`Locking: klatch.Locking{Exclusive: []string{%s}}`, true},
}

// Cures returns the settings that lock the paths of a race, one for each framework. There are none if the race needs no
// cure, if its first routes are unknown, if its frameworks cannot lock paths, or if only a lock on the whole site would
// cover its routes.
func (r Race) Cures() (settings []string) {
	if r.Attribute == "" {
		return nil
	}
	paths := map[string][]string{} // by framework
	for _, e := range r.Routes {
		// Locking only one route of a pair would make the race more likely, because a locked request takes no turn.
		if len(e.First) == 0 {
			continue
		}
		for _, route := range append([]Route{e.Route}, e.First...) {
			if path := fixedPrefix(route.Path); path != "" {
				paths[route.Framework] = append(paths[route.Framework], path)
			}
		}
	}
	for _, framework := range slices.Sorted(maps.Keys(paths)) {
		if setting, ok := lockSettings[framework]; ok {
			settings = append(settings, setting.with(paths[framework]))
		}
	}
	return settings
}

func (s lockSetting) with(paths []string) string {
	paths = slices.Compact(slices.Sorted(slices.Values(paths)))
	if !s.quoted {
		return fmt.Sprintf(s.format, strings.Join(paths, ","))
	}
	for i, path := range paths {
		paths[i] = strconv.Quote(path)
	}
	return fmt.Sprintf(s.format, strings.Join(paths, ", "))
}

// fixedPrefix returns the segments of a route before its first parameter, as a lock path must: "/cart" for "/cart/:id".
func fixedPrefix(path string) string {
	isSyntax := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/._~-", r)
	}
	if i := strings.IndexFunc(path, isSyntax); i >= 0 {
		path = path[:strings.LastIndexByte(path[:i], '/')+1]
	}
	return strings.TrimRight(path, "/")
}
