//go:build e2e && manual

package e2e

import "testing"

// Debian packages neither of these load balancers. Put the program in PATH first.

func TestTraefik(t *testing.T) { testBalancer(t, "traefik") }
func TestEnvoy(t *testing.T)   { testBalancer(t, "envoy") }
