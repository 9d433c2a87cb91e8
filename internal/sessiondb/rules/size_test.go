package rules

import (
	"testing"

	"klatch/proto"
)

func TestLargestSessionIsDecodable(t *testing.T) {
	if got := MaxSessionBytes + headroom(MaxSessionBytes); got > proto.MaxExpandedBytes {
		t.Errorf("a session may have %d bytes, want at most %d", got, proto.MaxExpandedBytes)
	}
}
