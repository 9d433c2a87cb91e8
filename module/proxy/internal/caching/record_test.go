package caching

import (
	"encoding/base64"
	"errors"
	"reflect"
	"testing"
	"time"

	"klatch/proto"
)

func someRecord() objectRecord {
	return objectRecord{
		URL: "http://shop.example/a?b=1", Epoch: 7, Status: 200,
		Header:    map[string][]string{"Vary": {"Accept-Encoding"}, "Link": {"</a>", "</b>"}, "Empty": {""}},
		Selecting: map[string][]string{"Accept-Encoding": {"gzip"}},
		Requested: time.UnixMilli(1_700_000_000_123), Received: time.UnixMilli(1_700_000_000_456),
		Body: []byte("hello"),
	}
}

func TestRecordRoundTrip(t *testing.T) {
	want := someRecord()
	got, err := decodeRecord(want.Encode())
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func FuzzDecodeRecord(f *testing.F) {
	whole := someRecord().Encode()
	f.Add(whole)
	f.Add(whole[:len(whole)/2])
	f.Fuzz(func(t *testing.T, p []byte) {
		o, err := decodeRecord(p)
		if err != nil {
			if !errors.Is(err, proto.ErrCorrupt) && !errors.Is(err, proto.ErrSchema) {
				t.Errorf("error of another kind: %v", err)
			}
			return
		}
		if again, err := decodeRecord(o.Encode()); err != nil || !reflect.DeepEqual(again, o) {
			t.Errorf("got %+v, %v, want %+v", again, err, o)
		}
	})
}

// Peers and disk caches have records of earlier releases. Never change the encoded value.
func TestRecordOfFirstReleaseDecodes(t *testing.T) {
	encoded, _ := base64.StdEncoding.DecodeString(
		"mQGldGV4dDIDBJGSpXRleHQ2pXRleHQ4kZKmdGV4dDEwpnRleHQxMs8AAAGLz+VoDc8AAAGLz+VoDsQGdGV4dDE1")
	want := objectRecord{
		URL: "text2", Epoch: 3, Status: 4, Body: []byte("text15"),
		Header: map[string][]string{"text6": {"text8"}}, Selecting: map[string][]string{"text10": {"text12"}},
		Requested: time.UnixMilli(1_700_000_000_013), Received: time.UnixMilli(1_700_000_000_014),
	}
	if got, err := decodeRecord(encoded); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}
