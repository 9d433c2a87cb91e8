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

// Operation is an idempotency record, committed atomically with the operation's writes. Its fields are zero if there is
// no response to replay.
type Operation struct {
	Content []byte   // hash of the request content
	Status  int      // response status
	Header  []string // response headers, as alternating names and values
	Body    []byte
}

// OperationKey returns the key of the [Operation] identified by parts.
func OperationKey(tenant string, parts ...string) Key {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return Key{Tenant: tenant, Kind: KindOperation, ID: base64.RawURLEncoding.EncodeToString(sum[:])}
}

// Encode returns the msgpack encoding.
func (o *Operation) Encode() []byte {
	e := newRecord(operationSchema, operationFields, newerElements{})
	e.buf.Grow(len(o.Body) + 512) // 512 bytes for the other fields
	e.bytes(o.Content)
	e.uint(uint64(o.Status))
	e.strings(o.Header)
	e.bytes(o.Body)
	return e.finish()
}

// DecodeOperation decodes the output of [Operation.Encode].
func DecodeOperation(p []byte) (*Operation, error) {
	d := openRecord(p, operationSchema, operationFields)
	return closeRecord(d, "operation record", &Operation{
		Content: d.bytes(), Status: int(d.uint()), Header: d.strings(), Body: d.bytes(),
	})
}
