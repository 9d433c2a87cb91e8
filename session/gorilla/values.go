package gorilla

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/gob"
	"errors"
	"fmt"
	"reflect"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// entry is the gob-encoded form of one stored value.
type entry struct{ Key, Value any }

// maxPlainName is the length of the longest key that is used as an attribute name without hashing.
const maxPlainName = 200 // bytes

// attributeName returns the attribute name for key. A short string is its own name; any other key becomes '#' and a
// hash. The hash is not taken over the gob encoding, which differs between processes.
func attributeName(key any) string {
	if name, ok := key.(string); ok && len(name) <= maxPlainName && (name == "" || name[0] != '#') {
		return name
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%T %#v", key, key))
	return "#" + base64.RawURLEncoding.EncodeToString(sum[:])
}

// read copies the session's values into values. It ignores JSON attributes, which belong to other programs.
//
// If any value is undecodable, as after a release that renames its type, read leaves values empty, and the next save
// deletes all stored values. Returning only the decodable values would be unsafe, because many handlers ignore the
// error. A handler could then see the user but not the value "second factor pending", and let the user in.
func (v *view) read(values map[any]any) error {
	var names []string
	var failed []error
	for name, attribute := range v.session.All() {
		if attribute.Kind != proto.Opaque {
			continue
		}
		names = append(names, name)
		e, err := decode(attribute.Data)
		if err != nil {
			failed = append(failed, fmt.Errorf("decoding session value %.64q: %w", races.MaskName(name), err))
			continue
		}
		values[e.Key] = e.Value
		v.seen[name] = attribute.Data
	}
	if len(failed) > 0 {
		clear(values)
		clear(v.seen)
		for _, name := range names {
			v.session.Delete(name)
		}
	}
	return errors.Join(failed...)
}

// write compares values, the handler's map, with the values that were last loaded or saved, and applies the differences
// to v.session. An unchanged value is not written again: gob might encode it to different bytes, so a request that has
// changed nothing would count as a writer, and overwrite other requests' changes.
func (v *view) write(values map[any]any) error {
	same := map[any]bool{}
	for name, data := range v.seen {
		before, err := decode(data)
		if err != nil {
			return fmt.Errorf("decoding session value %.64q: %w", races.MaskName(name), err)
		}
		now, has := values[before.Key]
		if !has {
			v.session.Delete(name)
			delete(v.seen, name)
		}
		same[before.Key] = has && reflect.DeepEqual(before.Value, now)
	}
	for key, value := range values {
		if same[key] {
			continue
		}
		var data bytes.Buffer
		if err := gob.NewEncoder(&data).Encode(entry{key, value}); err != nil {
			return fmt.Errorf("encoding session value %.64q: %w", races.MaskName(fmt.Sprint(key)), err)
		}
		name := attributeName(key)
		if before, had := v.seen[name]; had && sameDecoded(before, data.Bytes()) {
			continue
		}
		v.session.Set(name, sessiondb.Bytes(data.Bytes()))
		v.seen[name] = data.Bytes()
	}
	return nil
}

// sameDecoded reports whether a and b decode to equal values. Comparing before encoding is not enough, because gob is
// lossy: it drops the monotonic clock reading of a time, for example.
func sameDecoded(a, b []byte) bool {
	before, err := decode(a)
	now, failed := decode(b)
	return err == nil && failed == nil && reflect.DeepEqual(before, now)
}

// outline converts a gob-encoded attribute to simplified JSON. The node cannot read gob, and needs the JSON to
// recognize a removal, such as Values["authenticated"] = false, which a concurrent save must not undo, or a stamp.
func outline(attribute sessiondb.Value) sessiondb.Value {
	e, err := decode(attribute.Data)
	if err != nil { // the attribute belongs to another program or release
		return attribute
	}
	return rules.Outline(e.Value)
}

func decode(data []byte) (entry, error) {
	var e entry
	if err := gob.NewDecoder(bytes.NewReader(data)).Decode(&e); err != nil {
		return entry{}, err
	}
	if e.Key == nil || !reflect.ValueOf(e.Key).Comparable() {
		return entry{}, errors.New("stored key is not a valid map key")
	}
	return e, nil
}
