package proto

import (
	"maps"
	"slices"
	"time"
)

const (
	httpObjectSchema = 1
	httpObjectFields = 9
)

// HTTPObject is the record of a stored HTTP response.
type HTTPObject struct {
	URL       string // cache key
	Epoch     uint64 // purge epoch known when the fetch began
	Status    int
	Header    map[string][]string
	Selecting map[string][]string // values of the request headers named by Vary

	Requested, Received time.Time // millisecond precision

	Body []byte
}

// Encode returns the msgpack encoding.
func (o HTTPObject) Encode() []byte { return EncodeRecord(o.wire, len(o.Body)) }

// DecodeHTTPObject decodes the output of [HTTPObject.Encode]. The result does not alias p.
func DecodeHTTPObject(p []byte) (HTTPObject, error) {
	return byValue(DecodeRecord(p, "HTTP object", (*HTTPObject).wire))
}

func (o *HTTPObject) wire(c *Codec) {
	c.Record(httpObjectSchema, httpObjectFields, 0)
	c.String(&o.URL)
	c.Uint(&o.Epoch)
	Clamped(c, &o.Status, 999)
	c.header(&o.Header)
	c.header(&o.Selecting)
	c.time(&o.Requested)
	c.time(&o.Received)
	c.Bytes(&o.Body)
}

// header codes h as an array of arrays, each holding a field name followed by its values.
func (c *Codec) header(h *map[string][]string) {
	var fields [][]string
	for _, name := range slices.Sorted(maps.Keys(*h)) {
		fields = append(fields, append([]string{name}, (*h)[name]...))
	}
	List(c, &fields, 1, (*Codec).strings)
	if !c.decoding {
		return
	}
	*h = make(map[string][]string, len(fields))
	for _, field := range fields {
		if len(field) == 0 {
			c.corrupt("header field without a name")
			return
		}
		(*h)[field[0]] = field[1:]
	}
}
