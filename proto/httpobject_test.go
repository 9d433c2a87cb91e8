package proto

import (
	"errors"
	"reflect"
	"testing"
	"time"
)

func someHTTPObject() HTTPObject {
	return HTTPObject{
		URL: "http://shop.example/a?b=1", Epoch: 7, Status: 200,
		Header:    map[string][]string{"Vary": {"Accept-Encoding"}, "Link": {"</a>", "</b>"}, "Empty": {""}},
		Selecting: map[string][]string{"Accept-Encoding": {"gzip"}},
		Requested: time.UnixMilli(1_700_000_000_123), Received: time.UnixMilli(1_700_000_000_456),
		Body: []byte("hello"),
	}
}

func TestHTTPObjectRoundTrip(t *testing.T) {
	want := someHTTPObject()
	got, err := DecodeHTTPObject(want.Encode())
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func FuzzDecodeHTTPObject(f *testing.F) {
	whole := someHTTPObject().Encode()
	f.Add(whole)
	f.Add(whole[:len(whole)/2])
	f.Fuzz(func(t *testing.T, p []byte) {
		o, err := DecodeHTTPObject(p)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrSchema) {
				t.Errorf("error of another kind: %v", err)
			}
			return
		}
		if again, err := DecodeHTTPObject(o.Encode()); err != nil || !reflect.DeepEqual(again, o) {
			t.Errorf("got %+v, %v, want %+v", again, err, o)
		}
	})
}
