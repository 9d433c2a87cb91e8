//go:build e2e

// Package redis compares klatch with a real Redis server, and runs the applications and test suites written for one.
package redis

import (
	"flag"
	"testing"

	"klatch/internal/testkit/testcluster"
)

var long = flag.Bool("long", false, "run all applications, stores and upstream suites; needs make tools ALL=1")

// startRedis starts a Redis server and returns its address.
func startRedis(t *testing.T, flags ...string) string {
	return testcluster.StartRedis(t, flags...).Address
}

// startKlatch starts a node and returns its Redis address.
func startKlatch(t *testing.T, flags ...string) string {
	node := testcluster.New(t, 1)[0]
	node.Start(append([]string{"--store", "memory:", "--redis", node.Redis}, flags...)...)
	node.WaitReady()
	return node.Redis
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
