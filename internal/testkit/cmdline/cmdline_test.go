package cmdline

import (
	"strings"
	"testing"
)

func TestOverride(t *testing.T) {
	const args = "serve --name a --join x --cache.details --nme b --name=c --join=y --cache.details=false --name d"
	const want = "serve --join x --nme b --join=y --cache.details=false --name d"
	if got := strings.Join(Override(strings.Fields(args)), " "); got != want {
		t.Errorf("Override = %q, want %q", got, want)
	}
}
