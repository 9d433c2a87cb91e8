package gorilla

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/gob"
	"errors"
	"fmt"
	"reflect"

	"klatch/internal/session"
	"klatch/proto"
)

// entry is one stored value, encoded by gob. Register your own types with gob, as for other stores of gorilla.
type entry struct{ Key, Value any }

// maxPlainName is the length of the longest key that is used as an attribute name without a hash.
const maxPlainName = 200 // bytes

// attributeName returns the name of the attribute for a key. A short string is its own name. For other keys, the name is '#' and
// a hash. The hash is not made from the gob bytes, because these differ between processes.
func attributeName(key any) string {
	if name, ok := key.(string); ok && len(name) <= maxPlainName && (name == "" || name[0] != '#') {
		return name
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%T %#v", key, key))
	return "#" + base64.RawURLEncoding.EncodeToString(sum[:])
}

// read copies the values of the session into values. It skips values that cannot be decoded, and returns their errors. It ignores
// JSON attributes, which other programs have set.
func (v *view) read(values map[any]any) error {
	var failed []error
	for name, attribute := range v.session.All() {
		if attribute.Kind != proto.Opaque {
			continue
		}
		e, err := decode(attribute.Data)
		if err != nil {
			failed = append(failed, fmt.Errorf("decoding the session's value %.64q: %w", name, err))
			continue
		}
		values[e.Key] = e.Value
		v.seen[name] = attribute.Data
	}
	return errors.Join(failed...)
}

// write sets and removes the attributes that the handler has changed since the last read or write. It does not compare values with
// the newest state of the session: values lacks what other requests have saved meanwhile, and the handler has not removed it.
func (v *view) write(values map[any]any) error {
	same := map[any]bool{}
	for name, data := range v.seen {
		before, err := decode(data)
		if err != nil {
			return fmt.Errorf("decoding the session's value %.64q: %w", name, err)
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
			return fmt.Errorf("encoding the session's value %.64q: %w", fmt.Sprint(key), err)
		}
		name := attributeName(key)
		if before, had := v.seen[name]; had && sameDecoded(before, data.Bytes()) {
			continue
		}
		v.session.Set(name, session.Bytes(data.Bytes()))
		v.seen[name] = data.Bytes()
	}
	return nil
}

// sameDecoded reports whether two encoded values are equal for the next request. gob does not keep everything: a time loses its
// monotonic clock, so time.Now differs from its own stored value.
func sameDecoded(a, b []byte) bool {
	before, err := decode(a)
	now, failed := decode(b)
	return err == nil && failed == nil && reflect.DeepEqual(before, now)
}

func decode(data []byte) (entry, error) {
	var e entry
	if err := gob.NewDecoder(bytes.NewReader(data)).Decode(&e); err != nil {
		return entry{}, err
	}
	if e.Key == nil || !reflect.ValueOf(e.Key).Comparable() {
		return entry{}, errors.New("the stored key cannot be the key of a map")
	}
	return e, nil
}
