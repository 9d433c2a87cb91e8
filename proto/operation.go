package proto

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
)

const (
	operationSchema = 1
	operationFields = 5
)

// Operation remembers an operation that must be applied only once. It is written in the same step as the changes of the operation.
// The other fields are zero if the operation has no answer to a request.
type Operation struct {
	Content []byte   // a hash of the request's content
	Status  int      // the status of the answer
	Header  []string // the headers of the answer: names and values in turn
	Body    []byte
}

// OperationKey returns the key of an [Operation]. All parts together identify it.
func OperationKey(tenant string, parts ...string) Key {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return Key{Tenant: tenant, Kind: KindOperation, ID: base64.RawURLEncoding.EncodeToString(sum[:])}
}

// Encode returns the msgpack form.
func (o *Operation) Encode() []byte {
	e := newRecord(operationSchema, operationFields, newerElements{})
	e.buf.Grow(len(o.Body) + 512) // the body may be large; the other fields are small
	e.bytes(o.Content)
	e.uint(uint64(o.Status))
	e.strings(o.Header)
	e.bytes(o.Body)
	return e.finish()
}

// DecodeOperation reads the msgpack form.
func DecodeOperation(p []byte) (*Operation, error) {
	d := openRecord(p, operationSchema, operationFields)
	return closeRecord(d, "operation record", &Operation{Content: d.bytes(), Status: int(d.uint()), Header: d.strings(), Body: d.bytes()})
}
