package races

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// lockSetting is how a framework's users lock paths, and a few lines.
type lockSetting struct {
	format string // empty if they cannot lock paths
	quoted bool   // the paths are strings in a list, and not one text with commas
	block  string
}

var lockSettings = map[string]lockSetting{
	"tomcat":      {`lockPaths="%s"`, false, "SessionLock.call(request, () -> …)"},
	"glassfish":   {`<property name="lockPaths" value="%s"/>`, false, "SessionLock.call(request, () -> …)"},
	"spring-boot": {`klatch.lock-paths=%s`, false, "SessionLock.call(request, () -> …)"},
	"webflux":     {"", false, "ReactiveSessionLock.call(exchange, () -> …)"},
	"express":     {`lockPaths: [%s]`, true, "await store.withLock(req, fn), behind store.middleware"},
	"django":      {`"LOCK_PATHS": [%s]`, true, "with session.lock():"},
	"flask":       {`KLATCH_LOCK_PATHS = [%s]`, true, "with lock():"},
	"asgi":        {`lock_paths=[%s]`, true, "async with lock(request):"},
	Go:            {`Locking: klatch.Locking{Exclusive: []string{%s}}`, true, goBlock},
	GoAdapter:     {"", false, goBlock + ", behind klatch's middleware"},
}

const goBlock = "session.From(r).WithLock(ctx, fn)"

// LockPaths returns the setting that locks the routes of all races that a lock by path ends, one for each framework.
func LockPaths(all []Race) (settings []string) {
	paths := map[string][]string{} // by framework
	for _, r := range all {
		if r.Attribute == "" || r.obstacle() != "" {
			continue
		}
		for _, route := range r.allRoutes() {
			paths[route.Framework] = append(paths[route.Framework], fixedPrefix(route.Path))
		}
	}
	for _, framework := range slices.Sorted(maps.Keys(paths)) {
		settings = append(settings, lockSettings[framework].with(paths[framework]))
	}
	return settings
}

// Cure says what ends a race. It is empty if the setting of [LockPaths] does.
func (r Race) Cure() string {
	obstacle := r.obstacle()
	switch {
	case r.Attribute == "":
		return "This needs no cure."
	case obstacle == "":
		return ""
	}
	cure := "No lock path ends this, because " + obstacle + ". Lock the lines that use the attribute"
	for _, route := range r.allRoutes() {
		if block := lockSettings[route.Framework].block; block != "" {
			return cure + ": " + block
		}
	}
	return cure + "."
}

// obstacle says why lock paths cannot end a race, or is empty. Locking only one route of a pair would not.
func (r Race) obstacle() string {
	for _, route := range r.allRoutes() {
		switch {
		case route.Path == "":
			return "code outside a known route changes the session"
		case lockSettings[route.Framework].format == "":
			return "the framework of " + route.String() + " has none"
		case route.Unlockable:
			return route.String() + " does not get the session from klatch's middleware and the request's cookie"
		case fixedPrefix(route.Path) == "":
			return route.String() + " has no fixed prefix"
		}
	}
	if slices.ContainsFunc(r.Routes, func(e Entry) bool { return len(e.First) == 0 }) {
		return "a route that has saved first is not known yet"
	}
	return ""
}

func (r Race) allRoutes() (routes []Route) {
	for _, e := range r.Routes {
		routes = append(append(routes, e.Route), e.First...)
	}
	return routes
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
