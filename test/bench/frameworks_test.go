//go:build e2e && linux

package bench

import (
	"testing"
	"time"

	"klatch/test/applications"
)

// Where an application keeps its sessions and its cached values. These are the values of SESSIONS.
const (
	inMemory = "memory"
	inRedis  = "redis"
	inKlatch = "klatch"
)

// framework is an application such as [applications.ExpressPages], with sessions and a cache.
type framework struct {
	name string
	// on returns the application for a store, and the environment that selects that store.
	on func(b *testing.B, store string) (applications.Application, []string)
	// warmUp is the share of -warm-up that its compiler needs.
	warmUp float64

	isJVM, hasBulkCalls, hasCounters bool
}

var frameworks = []framework{
	{name: "django", on: djangoOn, warmUp: 0.1, hasBulkCalls: true, hasCounters: true},
	{name: "express", on: expressOn, warmUp: 0.25, hasBulkCalls: true},
	{name: "spring", on: springOn, warmUp: 1.2, isJVM: true},
}

func storeEnv(store string) []string {
	if store == inMemory {
		return []string{"SESSIONS=memory", "CACHE=decode"}
	}
	return []string{"SESSIONS=" + store, "CACHE=" + store}
}

func djangoOn(b *testing.B, store string) (applications.Application, []string) {
	if store == inRedis {
		return applications.DjangoPages, append(storeEnv(store), pythonAlternatives(b))
	}
	return applications.DjangoPages, storeEnv(store)
}

func expressOn(_ *testing.B, store string) (applications.Application, []string) {
	return applications.ExpressPages, storeEnv(store)
}

func springOn(_ *testing.B, store string) (applications.Application, []string) {
	switch store {
	case inRedis:
		return applications.SpringPagesOnRedis, []string{
			"SPRING_CACHE_TYPE=redis", "SPRING_CACHE_REDIS_TIMETOLIVE=1h", "SPRING_DATA_REDIS_URL=${REDIS_URL}",
		}
	case inKlatch:
		return applications.SpringPagesOnKlatch, []string{"KLATCH_CACHE_ENABLED=true", "KLATCH_CACHE_TTL=1h"}
	}
	return applications.SpringPages, storeEnv(store)
}

// start starts one server. env has the address of its store, whose process IDs are pids.
func (f framework) start(b *testing.B, name, store string, pids []int, env ...string) cachingSite {
	app, storeEnv := f.on(b, store)
	s := cachingSite{Catalog: applications.StartCatalog(b), name: name, store: pids}
	s.startServer(b, app, append(env, storeEnv...))
	return s
}

func (f framework) warmUpTime() time.Duration { return time.Duration(f.warmUp * float64(*warmUpTime)) }

// cpuSeconds returns the CPU time of a site's server. It leaves out a JVM's optimizing compiler, whose work would end
// after a longer warm-up.
func (f framework) cpuSeconds(b *testing.B, s cachingSite) float64 {
	pid := s.servers[0].PID()
	seconds := familyCPUSeconds(b, []int{pid})
	if f.isJVM {
		seconds -= compilerSeconds(b, pid)
	}
	return seconds
}
