package cli

import (
	"maps"
	"testing"
)

func TestRepeatedListKeysAccumulate(t *testing.T) {
	const file = "join:\njoin: a\njoin: [b, c]\n"
	want := map[string]string{"join": "a,b,c"}
	if got, err := parseFile(nil, "klatch.yaml", []byte(file)); err != nil || !maps.Equal(got, want) {
		t.Errorf("parseFile = %v, %v; want %v", got, err, want)
	}
	if got, err := ParseAssignments(nil, []string{"join=a", "join=b,c"}); !maps.Equal(got, want) {
		t.Errorf("ParseAssignments = %v, %v; want %v", got, err, want)
	}
	if got, err := ParseAssignments(nil, []string{"session.idle=1h", "session.idle=1h"}); got["session.idle"] != "1h" {
		t.Errorf("ParseAssignments = %v, %v; want 1h", got, err)
	}
	if got, err := ParseAssignments(nil, []string{"session.idle=1h", "session.idle=2h"}); err == nil {
		t.Errorf("ParseAssignments = %v, want an error", got)
	}
}
