package keyspace

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"klatch/proto"
)

func TestHeaderDecoderSkipsPayloadAndKeepsNoState(t *testing.T) {
	var (
		d   HeaderDecoder
		got Value
	)
	for _, want := range []Value{
		{Name: "a", Type: HashValue, Paged: true, Expires: time.UnixMilli(5)},
		{Name: "b", Type: StringValue},
	} {
		want.Stamp(3, 4)
		whole := want
		whole.Members = [][]byte{[]byte("payload")}
		encoded := whole.Encode()
		if err := d.Decode(&got, encoded); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("Decode() = %+v, %v, want %+v", got, err, want)
		}
		if err := d.Decode(new(Value), encoded[:5]); err == nil {
			t.Error("Decode(truncated) = nil, want an error")
		}
	}
}

func FuzzDecodeValue(f *testing.F) {
	seed := &Value{
		Version: 3, Writes: []proto.Write{{Version: 3, Writer: 7}}, Name: "k", Type: HashValue,
		Members: [][]byte{{'f'}, {}},
	}
	f.Add(seed.Encode())
	f.Add([]byte("garbage"))
	f.Fuzz(func(t *testing.T, p []byte) {
		v, err := DecodeValue(p)
		if err != nil {
			if !errors.Is(err, proto.ErrCorrupt) && !errors.Is(err, proto.ErrSchema) {
				t.Errorf("error %v is neither ErrCorrupt nor ErrSchema", err)
			}
			return
		}
		if again, err := DecodeValue(v.Encode()); err != nil || !reflect.DeepEqual(again, v) {
			t.Errorf("got %+v, %v, want %+v", again, err, v)
		}
	})
}
