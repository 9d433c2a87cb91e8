package keyspace

import "klatch/proto"

// restoreRule implements proto.RestoreRule.
type restoreRule struct{}

// Version implements proto.RestoreRule.
func (restoreRule) Version(encoded []byte) proto.Version {
	v, err := DecodeValue(encoded)
	if err != nil {
		return 0
	}
	return v.Version
}

// Renew implements proto.RestoreRule. A page keeps its version, by which its parent identifies it.
func (restoreRule) Renew(encoded []byte, next func(proto.Version) proto.Write) []byte {
	v, err := DecodeValue(encoded)
	if err != nil || v.Type == PageValue {
		return encoded
	}
	write := next(v.Version)
	v.Stamp(write.Version, write.Writer)
	return v.Encode()
}
