package compat

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"

	"klatch/internal/secret"
	_ "klatch/module/proxy"
	_ "klatch/module/redis"
	"klatch/proto"
)

// sample is an encoded value, and the fields that its release decoded from it.
type sample struct {
	Encoded []byte
	Fields  map[string]string
}

// format is an encoding that nodes store or exchange.
type format struct {
	example func() []byte
	decode  func([]byte) (any, error)
}

// formats returns all formats by name.
func formats() map[string]format {
	all := map[string]format{
		"record Session":      record(proto.DecodeSession),
		"record Document":     record(proto.DecodeDocument),
		"record Value":        recordOfModule('c'),
		"record User":         record(proto.DecodeUser),
		"record PurgeRecord":  record(proto.DecodePurgeRecord),
		"record ChangeRecord": recordOfModule('o'),
		"record Operation":    record(proto.DecodeOperation),
		"record TenantEpoch":  record(proto.DecodeTenantEpoch),
		"record ReminderPage": record(proto.DecodeReminderPage),
		"record TenantLog":    record(proto.DecodeTenantLog),
		"record TenantShard":  record(proto.DecodeTenantShard),
		"record NodeRecord":   record(proto.DecodeNodeRecord),
		"record NodeIndex":    record(proto.DecodeNodeIndex),
		"record Intent":       record(proto.DecodeIntent),
		"record Commit":       record(proto.DecodeCommit),
		"peer NodeMeta":       record(proto.DecodeNodeMeta),
		"peer Replica":        record(proto.DecodeReplica),
		"cluster secret":      {func() []byte { return []byte(strings.Repeat("A", 43) + "=") }, deriveKeys},
	}
	all["record Session, compressed"] = format{compressedSession, all["record Session"].decode}
	decode := func(p []byte) (any, error) { return proto.DecodeMessage(p) }
	for _, m := range proto.Messages() {
		of := reflect.TypeOf(m)
		all["message "+of.Name()] = format{func() []byte {
			return proto.EncodeMessage(filled(of, new(0)).Interface().(proto.Message))
		}, decode}
	}
	for _, n := range proto.Notifications() {
		of := reflect.TypeOf(n)
		all["notification "+of.Name()] = format{func() []byte {
			item := filled(of, new(0)).Interface().(proto.Notification)
			return proto.EncodeMessage(proto.Batch{Items: []proto.Notification{item}})
		}, decode}
	}
	return all
}

func compressedSession() []byte {
	list := proto.Attribute{Kind: proto.JSON, Data: []byte("[" + strings.Repeat("1,", 4<<10) + "2]")}
	attributes := proto.Attributes{}.With(map[string]proto.Attribute{"list": list}, nil)
	return (&proto.Session{Attributes: attributes.Compress()}).Encode()
}

func record[T interface{ Encode() []byte }](decode func([]byte) (T, error)) format {
	return format{
		func() []byte { return filled(reflect.TypeFor[T](), new(0)).Interface().(T).Encode() },
		func(p []byte) (any, error) { return decode(p) },
	}
}

// recordOfModule is like record for a kind whose type is internal to its module.
func recordOfModule(kind proto.Kind) format {
	decode := func(p []byte) (any, error) { return proto.Decode(proto.Key{Kind: kind}, p) }
	none, _ := decode(nil) // only its type matters
	return format{
		func() []byte {
			return filled(reflect.TypeOf(none), new(0)).Interface().(interface{ Encode() []byte }).Encode()
		},
		decode,
	}
}

// deriveKeys returns the keys on which two nodes with the same secret must agree.
func deriveKeys(text []byte) (any, error) {
	s, err := secret.Parse(string(text))
	if err != nil {
		return nil, err
	}
	_, _, authorities, err := secret.PEM([]secret.Secret{s})
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(authorities)
	ca, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, err
	}
	return struct{ Gossip, CAName, CAKey []byte }{s.GossipKey(), ca.RawSubject, ca.RawSubjectPublicKeyInfo}, nil
}

// filled returns a value with every exported field set. It numbers the fields, so that swapping two changes the result.
func filled(of reflect.Type, count *int) reflect.Value {
	*count++
	text := fmt.Sprint("text", *count)
	v := reflect.New(of).Elem()
	switch p := v.Addr().Interface().(type) {
	case *proto.Key:
		*p = proto.NewKey(proto.DefaultTenant, proto.KindSession, text)
	case *proto.Attributes:
		*p = p.With(map[string]proto.Attribute{text: {Kind: proto.JSON, Data: []byte("[1]")}}, nil)
	case *proto.Notification:
		v.Set(filled(reflect.TypeFor[proto.Purge](), count))
	case *time.Time:
		*p = time.UnixMilli(1_700_000_000_000 + int64(*count))
	case *time.Duration:
		*p = time.Duration(*count) * time.Second
	case *[]byte:
		*p = []byte(text)
	}
	if !v.IsZero() {
		return v
	}
	switch of.Kind() {
	case reflect.Struct:
		for i := range of.NumField() {
			if of.Field(i).IsExported() {
				v.Field(i).Set(filled(of.Field(i).Type, count))
			}
		}
	case reflect.Pointer:
		v.Set(filled(of.Elem(), count).Addr())
	case reflect.Slice:
		v.Set(reflect.Append(v, filled(of.Elem(), count)))
	case reflect.Map:
		v.Set(reflect.MakeMap(of))
		v.SetMapIndex(filled(of.Key(), count), filled(of.Elem(), count))
	case reflect.String:
		v.SetString(text)
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Uint8: // an enumeration
		v.SetUint(1)
	default:
		v.Set(reflect.ValueOf(*count).Convert(of))
	}
	return v
}

// flatten adds the exported fields of v to fields, by path.
func flatten(fields map[string]string, path string, v reflect.Value) {
	switch value := v.Interface().(type) {
	case time.Time:
		fields[path] = value.UTC().Format(time.RFC3339Nano)
		return
	case proto.Attributes:
		flatten(fields, path, reflect.ValueOf(maps.Collect(value.All())))
		return
	case []byte:
		fields[path] = fmt.Sprintf("%x", value)
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() {
				flatten(fields, path+"."+field.Name, v.Field(i))
			}
		}
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			flatten(fields, path, v.Elem())
		}
	case reflect.Slice, reflect.Map:
		for key, element := range v.Seq2() {
			flatten(fields, fmt.Sprintf("%s[%v]", path, key), element)
		}
	default:
		fields[path] = fmt.Sprint(v)
	}
}

func (f format) fields(t *testing.T, name string, encoded []byte) map[string]string {
	t.Helper()
	value, err := f.decode(encoded)
	if err != nil {
		t.Fatalf("decoding %s: %v", name, err)
	}
	fields := map[string]string{}
	flatten(fields, "", reflect.ValueOf(value))
	return fields
}

// If you rename a type or a field in package proto, rename it in formats.json too. Never change the values there.
func TestFormatsOfReleasesDecode(t *testing.T) {
	forEachRelease(t, func(t *testing.T, dir string) {
		samples := map[string]sample{}
		for name, f := range formats() {
			encoded := f.example()
			samples[name] = sample{encoded, f.fields(t, name, encoded)}
		}
		writeJSON(t, filepath.Join(dir, "formats.json"), samples)
	}, func(t *testing.T, dir string) {
		var samples map[string]sample
		check(t, json.Unmarshal([]byte(read(t, dir, "formats.json")), &samples))
		for name, s := range samples {
			if name == "notification Event" && filepath.Base(dir) < "0.4.0" {
				continue // it is never stored, and a node runs only beside those of the previous release
			}
			f, ok := formats()[name]
			if !ok {
				t.Errorf("%s has no decoder, want one", name)
				continue
			}
			got := f.fields(t, name, s.Encoded)
			for path, want := range s.Fields {
				if got[path] != want {
					t.Errorf("%s%s = %q, want %q", name, path, got[path], want)
				}
			}
		}
	})
}

// A later release may append an element to any record or message, and this one must go on reading it.
func TestFormatsIgnoreAppendedElement(t *testing.T) {
	for name, f := range formats() {
		var header int // bytes before the array
		switch category, _, _ := strings.Cut(name, " "); category {
		case "message", "notification":
			header = 1
		case "cluster": // the secret
			continue
		}
		encoded := f.example()
		var elements []msgpack.RawMessage
		check(t, msgpack.Unmarshal(encoded[header:], &elements))
		end := len(elements)
		if last := elements[end-1]; len(last) > 0 && last[0] == msgpcode.FixExt4 { // a checksum stays last
			end--
		}
		for i, element := range elements {
			if len(element) == 0 {
				elements[i] = []byte{msgpcode.Nil}
			}
		}
		longer, err := msgpack.Marshal(slices.Insert(elements, end, msgpack.RawMessage("\x92\xa5later\x01")))
		check(t, err)
		got, want := f.fields(t, name, slices.Concat(encoded[:header], longer)), f.fields(t, name, encoded)
		if !maps.Equal(got, want) {
			t.Errorf("%s with another element = %v, want %v", name, got, want)
		}
	}
}
