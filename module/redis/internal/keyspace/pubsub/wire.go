package pubsub

import "encoding/binary"

// A payload between hubs is an op, a Kind and a list of fields, each preceded by its length as a varint.
type op byte

const (
	opMessage  op = iota + 1 // space, channel, payload
	opCount                  // query ID, space, names
	opList                   // query ID, space, pattern
	opReply                  // query ID, then each name and its number of subscribers as a varint
	opOverflow               // query ID; the reply would exceed MaxBytes
	opGap                    // space; a message could not be sent
)

func encode(op op, kind Kind, fields ...[]byte) []byte {
	size := 2
	for _, f := range fields {
		size += binary.MaxVarintLen32 + len(f)
	}
	payload := append(make([]byte, 0, size), byte(op), byte(kind))
	for _, f := range fields {
		payload = append(binary.AppendUvarint(payload, uint64(len(f))), f...)
	}
	return payload
}

// decode is the inverse of encode. The fields alias payload. The op is zero if payload is malformed.
func decode(payload []byte) (_ op, kind Kind, fields [][]byte) {
	if len(payload) < 2 || Kind(payload[1]) >= Kinds {
		return 0, 0, nil
	}
	for rest := payload[2:]; len(rest) > 0; {
		length, n := binary.Uvarint(rest)
		if n <= 0 || length > uint64(len(rest)-n) {
			return 0, 0, nil
		}
		fields = append(fields, rest[n:][:length])
		rest = rest[n:][length:]
	}
	return op(payload[0]), Kind(payload[1]), fields
}
