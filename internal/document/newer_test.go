package document

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"klatch/proto"
	"klatch/store"
)

func TestFieldOfNewerReleaseEndsWithItsDocument(t *testing.T) {
	const field = "\xa5newer" // a msgpack string
	for _, c := range []struct {
		name string
		age  time.Duration
		body string
		want bool
	}{
		{"change", 0, "new", true},
		{"deletion", 0, "", false},
		{"creation after the expiry", 2 * time.Minute, "new", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, n *nodes) {
				key := n.all[0].key("a")
				old := proto.Document{ID: "a", Body: []byte("old"), Expires: time.Now().Add(time.Minute)}
				old.Stamp(proto.VersionAt(time.Now()), 9)
				encoded := old.Encode()
				checksum := len(encoded) - 6
				encoded = slices.Concat(encoded[:checksum], []byte(field), encoded[checksum:][:2])
				encoded[4]++ // the length of the record's array
				encoded = binary.BigEndian.AppendUint32(encoded,
					crc32.Checksum(encoded, crc32.MakeTable(crc32.Castagnoli)))
				if _, err := n.store.Put(t.Context(), key, encoded, store.PutOptions{TTL: store.Forever}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(c.age)
				n.set(0, c.body)
				stored, err := n.store.Get(t.Context(), key)
				if got := bytes.Contains(stored.Value, []byte(field)); err != nil || got != c.want {
					t.Errorf("the record has the field: %t, %v; want %t", got, err, c.want)
				}
			})
		})
	}
}
