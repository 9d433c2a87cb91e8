//go:build e2e && linux

package docs

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// cacheTest is the result of one test of the public suite for HTTP caches, https://cache-tests.fyi.
type cacheTest struct {
	ID      string
	Kind    string // "required", "optimal", or "check" for a test that is only informational
	Passed  bool   // by the suite's rules, which include the tests that this one depends on
	Failure string // empty if only a dependency failed
	Refused bool   // a node generated an error response, which the suite mistakes for a cached one
}

// Every failure in the suite must be explained in docs/modules/http-cache.md. The test is not parallel, because
// the suite expects to reuse responses that are fresh for only two seconds.
func TestCacheConformance(t *testing.T) {
	manual := readFile(t, filepath.Join(testcluster.Root(t), "docs/modules/http-cache.md"))
	for _, c := range []struct {
		name     string
		nodes    int
		flags    []string
		failures func(*testing.T, []cacheTest) []cacheTest
	}{
		{"default", 1, nil, nodeFailures},
		{"permissive", 1, []string{"--cache.error-ttl", "1h"}, nodeFailures},
		{"three nodes", 3, nil, clusterFailures},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			for _, test := range c.failures(t, runCacheTests(t, c.nodes, c.flags)) {
				if !strings.Contains(manual, "`"+test.ID+"`") {
					t.Errorf("docs/modules/http-cache.md does not explain the failure %+v", test)
				}
			}
		})
	}
}

// runCacheTests runs the suite against a new cluster in front of the suite's origin server.
func runCacheTests(t *testing.T, nodes int, flags []string) (tests []cacheTest) {
	suite := testcluster.Binary(t, "conformance/node_modules/http-cache-tests")
	loopback, err := filepath.Abs("testdata/loopback.cjs")
	check(t, err)
	origin := testkit.ReserveAddress(t)
	server := exec.Command("node", "--require", loopback, "server/server.mjs")
	server.Dir = suite
	server.Env = append(server.Environ(), "npm_config_protocol=http", "npm_config_port="+testcluster.Port(origin),
		"npm_config_pidfile="+filepath.Join(t.TempDir(), "pid"))
	testcluster.Start(t, server).WaitListening(origin)

	cluster := testcluster.New(t, nodes)
	cluster.Start(append(flags,
		"--store", testcluster.SQLite(t), "--origin", "http://"+origin, "--cache.surrogate", "klatch")...)
	cluster.WaitHealthy()

	client := exec.Command("node", "--no-warnings", "testdata/cache-tests.mjs", suite, origin)
	for _, n := range cluster {
		client.Args = append(client.Args, n.Proxy)
	}
	check(t, json.Unmarshal([]byte(testcluster.Output(t, client)), &tests))
	if !slices.ContainsFunc(tests, func(test cacheTest) bool { return test.Kind == "optimal" && test.Passed }) {
		t.Fatal("no test of cache reuse passed")
	}
	return tests
}

// nodeFailures logs the score of a single node, and returns its failures.
func nodeFailures(t *testing.T, tests []cacheTest) (failures []cacheTest) {
	passed, total := map[string]int{}, map[string]int{}
	for _, test := range tests {
		total[test.Kind]++
		if test.Passed {
			passed[test.Kind]++
		} else if test.Kind != "check" {
			failures = append(failures, test)
		}
	}
	for _, kind := range []string{"required", "optimal", "check"} {
		t.Logf("%s: %d of %d", kind, passed[kind], total[kind])
	}
	return failures
}

// clusterFailures returns the tests with incorrect reuse. Extra misses are allowed, so it only logs them.
func clusterFailures(t *testing.T, tests []cacheTest) (failures []cacheTest) {
	var misses []string
	for _, test := range tests {
		reused := strings.Contains(test.Failure, "comes from cache")
		switch {
		case reused && test.Kind != "check" && !test.Refused:
			failures = append(failures, test)
		case !reused && test.Kind == "optimal" && test.Failure != "":
			misses = append(misses, test.ID)
		}
	}
	t.Logf("%d tests with incorrect reuse, and %d with an avoidable miss: %s", len(failures), len(misses), misses)
	return failures
}
