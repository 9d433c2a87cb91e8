package cache

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlySelfContainedTypesAreMeasuredAndEncoded(t *testing.T) {
	type row struct {
		Names [2]string
		Image []byte
		At    time.Time
	}
	type dated struct {
		time.Time // its promoted MarshalBinary omits the note
		note      string
	}
	for _, test := range []struct {
		value              any
		size               int
		contained, encoded bool
	}{
		{"tea", 3, true, true},
		{make([]byte, 1, 100), 100, true, true},
		{[16]byte{}, 0, true, true},
		{row{[2]string{"a", "bc"}, make([]byte, 4), time.Now()}, 7, true, true},
		{dated{note: "tea"}, 3, true, false},
		{1i, 0, true, false},
		{&row{Image: []byte("tea")}, 0, false, false},
		{[]string{"tea"}, 0, false, false},
		{map[int]string{1: "tea"}, 0, false, false},
		{[1]struct{ Value any }{{"tea"}}, 0, false, false},
	} {
		v := reflect.ValueOf(test.value)
		size, contained, encoded := contentSize(v), selfContained(v.Type()), portable(v.Type())
		if size != test.size || contained != test.contained || encoded != test.encoded {
			t.Errorf("%T: size %d, self-contained %t, portable %t; want %d, %t, %t",
				test.value, size, contained, encoded, test.size, test.contained, test.encoded)
		}
	}
}

func TestValuesOfUnknownSizeAreLimitedByCount(t *testing.T) {
	type value struct {
		Text string
		Shop *shop
	}
	large := value{Text: strings.Repeat("x", 1<<20)} // would exceed the default MaxBytes
	load := func(context.Context, int) (value, error) { return large, nil }
	for want, opts := range map[int]Options[int, value]{
		defaultMaxEntries: {},
		100:               {MaxEntries: 100},
		3:                 {MaxBytes: 4 << 20, Weigher: func(_ int, v value) int { return len(v.Text) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			cache := New(newHubs(t, 1)[0], "test", load, opts)
			if _, err := cache.GetMany(t.Context(), sequence(want+50)); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if got := cache.Stats().Entries; got != uint64(want) {
				t.Errorf("Entries = %d, want %d", got, want)
			}
		})
	}
}

func TestMaxBytesNeedsWeigherForUnknownSize(t *testing.T) {
	known, unknown := reflect.TypeFor[int](), reflect.TypeFor[*shop]()
	for _, d := range []definition{{keyType: known, valueType: unknown}, {keyType: unknown, valueType: known}} {
		d.opts.MaxBytes = 1 << 20
		err := d.validate()
		if !strings.Contains(fmt.Sprint(err), "Weigher") {
			t.Errorf("validate() = %v, want an error that names Weigher", err)
		}
	}
}
