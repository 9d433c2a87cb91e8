//go:build e2e

package e2e

import (
	"testing"

	"klatch/internal/testkit"
)

func freeAddress(t *testing.T) string { return testkit.ReserveAddress(t) }
