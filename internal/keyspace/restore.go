package keyspace

import (
	"strings"

	"klatch/proto"
)

// Restore finds the records that must keep their versions when a backup is restored, because other records refer to
// them. The zero value is ready to use. It is safe for concurrent use after the last call to Observe.
type Restore struct {
	flushed map[proto.Key]proto.Version // by the prefix of a database's keys
}

// Observe must be called with each record of the backup. It ignores those that it cannot decode.
func (r *Restore) Observe(key proto.Key, encoded []byte) {
	if key.Kind != proto.KindValue || !strings.HasPrefix(key.ID, databasePrefix(flushDatabase)) {
		return
	}
	v, err := proto.DecodeValue(encoded)
	if err != nil || len(v.Members) == 0 || len(v.Members[0]) < 8 {
		return
	}
	if r.flushed == nil {
		r.flushed = map[proto.Key]proto.Version{}
	}
	key.ID = v.Name + "/"
	r.flushed[key] = flushVersion(v)
}

// KeepsVersion reports whether v is a page, which its parent identifies by version, or a flushed value that has not
// been removed yet, which a higher version would resurrect.
func (r *Restore) KeepsVersion(key proto.Key, v *Value) bool {
	key.ID = key.ID[:strings.IndexByte(key.ID, '/')+1]
	return v.Type == proto.PageValue || v.Version <= r.flushed[key]
}
