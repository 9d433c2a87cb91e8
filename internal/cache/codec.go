package cache

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"sync"
	"time"

	"github.com/vmihailenco/msgpack/v5"
)

var errNotPortable = errors.New("the default codec does not support this type")

// portable reports whether marshalValue round-trips values of type t. All such types are self-contained.
func portable(t reflect.Type) bool {
	switch kind := t.Kind(); {
	case t == timeType, isBytes(t):
		return true
	case kind == reflect.Array:
		return portable(t.Elem())
	case kind == reflect.Struct:
		for field := range t.Fields() {
			if !field.IsExported() || field.Tag.Get("msgpack") == "-" || !portable(field.Type) {
				return false
			}
		}
		return true
	default:
		return basicTypes[kind] != nil
	}
}

// marshalValue is the default codec. It writes a value's components positionally as msgpack, so the decoder needs the
// same type. msgpack.Marshal is lossy: it drops time zones and confuses the fields of embedded structs.
func marshalValue(value any) ([]byte, error) {
	var packed bytes.Buffer
	err := guard(func() error { return encodeValue(msgpack.NewEncoder(&packed), reflect.ValueOf(value)) })
	return packed.Bytes(), err
}

func unmarshalValue(packed []byte, into any) error {
	return guard(func() error {
		return decodeValue(msgpack.NewDecoder(bytes.NewReader(packed)), reflect.ValueOf(into).Elem())
	})
}

// unmarshalAs decodes a value of type t.
func unmarshalAs(t reflect.Type, packed []byte, unmarshal func([]byte, any) error) (any, error) {
	into := reflect.New(t)
	if err := unmarshal(packed, into.Interface()); err != nil {
		return nil, err
	}
	return into.Elem().Interface(), nil
}

func encodeValue(e *msgpack.Encoder, v reflect.Value) error {
	encode := func(part reflect.Value) error { return encodeValue(e, part) }
	switch t, kind := v.Type(), v.Kind(); {
	case t == timeType:
		at, _ := reflect.TypeAssert[time.Time](v)
		return encodeTime(e, at)
	case kind == reflect.Struct:
		return forEach(v.NumField(), v.Field, encode)
	case kind == reflect.Array:
		return forEach(v.Len(), v.Index, encode)
	case isBytes(t):
		return e.EncodeBytes(v.Bytes())
	case basicTypes[kind] != nil:
		return e.EncodeValue(v.Convert(basicTypes[kind]))
	default:
		return errNotPortable
	}
}

func decodeValue(d *msgpack.Decoder, v reflect.Value) error {
	decode := func(part reflect.Value) error { return decodeValue(d, part) }
	t, kind := v.Type(), v.Kind()
	switch {
	case t == timeType:
		at, err := decodeTime(d)
		v.Set(reflect.ValueOf(at))
		return err
	case kind == reflect.Struct:
		return forEach(v.NumField(), v.Field, decode)
	case kind == reflect.Array:
		return forEach(v.Len(), v.Index, decode)
	case isBytes(t):
		data, err := d.DecodeBytes()
		v.SetBytes(data)
		return err
	case basicTypes[kind] != nil:
		basic := reflect.New(basicTypes[kind]).Elem()
		err := d.DecodeValue(basic)
		v.Set(basic.Convert(t))
		return err
	default:
		return errNotPortable
	}
}

func forEach(count int, part func(int) reflect.Value, do func(reflect.Value) error) (err error) {
	for i := 0; err == nil && i < count; i++ {
		err = do(part(i))
	}
	return err
}

func isBytes(t reflect.Type) bool {
	return t.Kind() == reflect.Slice && t.Elem().Kind() == reflect.Uint8
}

// basicTypes maps kinds to the types that strings and numbers are encoded as. This bypasses any MarshalText method on a
// named type, which might redact or round the value.
var basicTypes = func() map[reflect.Kind]reflect.Type {
	types := map[reflect.Kind]reflect.Type{}
	for _, v := range []any{
		"", false, 0, int8(0), int16(0), int32(0), int64(0),
		uint(0), uint8(0), uint16(0), uint32(0), uint64(0), float32(0), 0.0,
	} {
		types[reflect.TypeOf(v).Kind()] = reflect.TypeOf(v)
	}
	return types
}()

func encodeTime(e *msgpack.Encoder, at time.Time) error {
	short, offset := at.Zone()
	start, end := at.ZoneBounds()
	name := at.Location().String()
	if at.Location() == time.Local { // its name depends on $TZ
		name = "Local"
	}
	fixed := name == short && start.IsZero() && end.IsZero() && at.Location() != time.UTC
	return e.EncodeMulti(at, name, offset, fixed)
}

// decodeTime decodes a time and its zone. It fails if the zone is unknown on this machine or has different rules.
func decodeTime(d *msgpack.Decoder) (at time.Time, err error) {
	var name string
	var offset int
	var fixed bool
	if err := d.DecodeMulti(&at, &name, &offset, &fixed); err != nil || fixed {
		return at.In(time.FixedZone(name, offset)), err
	}
	zone, known := zones.Load(name)
	if !known {
		if zone, err = time.LoadLocation(name); err != nil {
			return at, err
		}
		zones.Store(name, zone)
	}
	at = at.In(zone.(*time.Location))
	if _, local := at.Zone(); local != offset {
		return at, fmt.Errorf("the time zone %s has another offset on this machine", name)
	}
	return at, nil
}

// zones caches locations by name, since time.LoadLocation reads a file.
var zones sync.Map
