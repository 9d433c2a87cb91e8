package proto

import (
	"fmt"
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
func (o HTTPObject) Encode() []byte {
	e := newRecord(httpObjectSchema, httpObjectFields, newerElements{})
	e.buf.Grow(len(o.Body) + 1024)
	e.string(o.URL)
	e.uint(o.Epoch)
	e.uint(uint64(o.Status))
	e.header(o.Header)
	e.header(o.Selecting)
	e.time(o.Requested)
	e.time(o.Received)
	e.bytes(o.Body)
	return e.finish()
}

// header encodes h as an array of arrays, each holding a field name followed by its values.
func (e *encoder) header(h map[string][]string) {
	e.array(len(h))
	for _, name := range slices.Sorted(maps.Keys(h)) {
		e.array(1 + len(h[name]))
		e.string(name)
		for _, value := range h[name] {
			e.string(value)
		}
	}
}

func (d *decoder) header() map[string][]string {
	n := d.array(0)
	h := make(map[string][]string, n)
	for range n {
		field := d.strings()
		if len(field) == 0 {
			d.fail(fmt.Errorf("%w: header field without a name", ErrCorrupt))
			return nil
		}
		h[field[0]] = field[1:]
	}
	return h
}

// DecodeHTTPObject decodes the output of [HTTPObject.Encode]. The result does not alias p.
func DecodeHTTPObject(p []byte) (HTTPObject, error) {
	d := openRecord(p, httpObjectSchema, httpObjectFields)
	return closeRecord(d, "HTTP object", HTTPObject{
		URL: d.string(), Epoch: d.uint(), Status: int(min(d.uint(), 999)), Header: d.header(), Selecting: d.header(),
		Requested: d.time(), Received: d.time(), Body: d.bytes(),
	})
}
