package etcd

import (
	"bytes"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

func TestDecodeDetectsEveryFlippedBit(t *testing.T) {
	stored := encode([]byte("value"), never)
	if got, err := decode(&mvccpb.KeyValue{Value: stored}); err != nil || string(got.Value) != "value" {
		t.Fatalf("decode() = %q, %v, want value", got.Value, err)
	}
	for bit := range 8 * len(stored) {
		flipped := bytes.Clone(stored)
		flipped[bit/8] ^= 1 << (bit % 8)
		if got, err := decode(&mvccpb.KeyValue{Value: flipped}); err == nil {
			t.Errorf("decode() with bit %d flipped = %q, want an error", bit, got.Value)
		}
	}
}
