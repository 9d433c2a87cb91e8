package keyspace

import (
	"strings"

	"klatch/proto"
)

// restoreRule implements proto.RestoreRule. Some records must keep their versions, because others refer to them.
type restoreRule struct {
	flushed map[proto.Key]proto.Version // by the prefix of a database's keys
}

// Observe notes when each database was flushed.
func (r *restoreRule) Observe(key proto.Key, encoded []byte) {
	if !strings.HasPrefix(key.ID, databasePrefix(flushDatabase)) {
		return
	}
	v, err := DecodeValue(encoded)
	if err != nil || len(v.Members) == 0 || len(v.Members[0]) < 8 {
		return
	}
	if r.flushed == nil {
		r.flushed = map[proto.Key]proto.Version{}
	}
	key.ID = v.Name + "/"
	r.flushed[key] = flushVersion(v)
}

// Version implements proto.RestoreRule.
func (*restoreRule) Version(encoded []byte) proto.Version {
	v, err := DecodeValue(encoded)
	if err != nil {
		return 0
	}
	return v.Version
}

// Renew implements proto.RestoreRule.
func (r *restoreRule) Renew(key proto.Key, encoded []byte, next func(proto.Version) proto.Write) []byte {
	v, err := DecodeValue(encoded)
	if err != nil || r.keepsVersion(key, v) {
		return encoded
	}
	write := next(v.Version)
	v.Stamp(write.Version, write.Writer)
	return v.Encode()
}

// keepsVersion reports whether v is a page, which its parent identifies by version, or a flushed value that has not
// been removed yet, which a higher version would resurrect.
func (r *restoreRule) keepsVersion(key proto.Key, v *Value) bool {
	key.ID = key.ID[:strings.IndexByte(key.ID, '/')+1]
	return v.Type == PageValue || v.Version <= r.flushed[key]
}
