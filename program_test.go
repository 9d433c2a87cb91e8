package klatch

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestDefaultStoreBelongsToTheFirstUnnamedProgram(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "klatch-data")
	for _, tt := range []struct {
		what     string
		names    []string
		accepted bool
	}{
		{"the first program", []string{"example.com/shop", "shop/main.go"}, true},
		{"its restart", []string{"example.com/shop", "shop/main.go"}, true},
		{"the same by go run main.go", []string{"shop/main.go"}, true},
		{"the same from another checkout", []string{"example.com/shop", "build/main.go"}, true},
		{"its tests", nil, true},
		{"another command of its module", []string{"example.com/shop/wiki", "wiki/main.go"}, false},
		{"another file by go run", []string{"shop/wiki.go"}, false},
	} {
		err := claimDefaultStore(dir, tt.names)
		if (err == nil) != tt.accepted || (err != nil && !strings.Contains(err.Error(), "example.com/shop,")) {
			t.Errorf("%s: got %v, want accepted = %t, or else an error that names the owner", tt.what, err, tt.accepted)
		}
	}
}
