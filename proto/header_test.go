package proto

import (
	"reflect"
	"testing"
	"time"
)

func TestHeaderDecoderSkipsPayloadAndKeepsNoState(t *testing.T) {
	var (
		d   HeaderDecoder
		got Value
	)
	for _, want := range []Value{
		{Name: "a", Type: HashValue, Paged: true, Lock: true, Expires: time.UnixMilli(5), Slack: time.Second},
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
