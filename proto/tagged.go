package proto

// tagged is a member of a union I, which is [Message] or [Notification]. It is encoded as an array of its type number
// and its fields.
type tagged[I any] interface {
	kind() (number, fields int) // wire type number and field count
	wire(c *Codec) I            // codes the fields of a copy of the receiver, and passes that copy to result
}

// result returns a decoded value as the interface I. An encoder gets nil instead, which saves an allocation.
func result[I, T any](c *Codec, value T) (decoded I) {
	if c.decoding {
		decoded = any(value).(I)
	}
	return decoded
}

// encodeHeader writes what precedes the fields of value.
func encodeHeader(c *Codec, value interface{ kind() (number, fields int) }) {
	number, fields := value.kind()
	c.array(1+fields, 0)
	must(c.enc.EncodeUint(uint64(number)))
}

// decodeTagged decodes a value of one of the given types, and skips the fields that a newer release has appended. If
// the type is unknown, it returns nil, the type number, and the number of fields that it has left unread.
func decodeTagged[I tagged[I]](c *Codec, types []I) (value I, number uint64, unread int) {
	elements := c.array(0, 1)
	c.Uint(&number)
	for _, t := range types {
		if own, fields := t.kind(); uint64(own) == number {
			required := 1 + fields
			outer := c.extra
			c.extra = elements - required
			value = t.wire(c)
			if elements < required {
				c.corrupt("%d elements, at least %d expected", elements, required)
			}
			c.trailing(c.extra)
			c.extra = outer
			return value, number, 0
		}
	}
	return value, number, elements - 1
}
