package proto

import (
	"reflect"
	"testing"
)

func TestReplicaRoundTrip(t *testing.T) {
	want := filled(t, reflect.TypeFor[Replica]()).Interface().(Replica)
	encoded := want.Encode()
	got, err := DecodeReplica(encoded)
	clear(encoded) // the receiver reuses its buffer
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("DecodeReplica() = %+v, %v, want %+v", got, err, want)
	}
}
