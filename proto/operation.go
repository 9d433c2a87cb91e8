package proto

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"math"
)

const (
	operationSchema = 1
	operationFields = 6
)

// Operation is an idempotency record, committed atomically with the operation's writes. Its fields are zero if there is
// no response to replay. It outlives the data that it describes, so it must hold none of it.
type Operation struct {
	Content  []byte    // hash of the request content
	Status   int       // response status
	Header   []string  // response headers that carry a version, as alternating names and values
	Body     []byte    // JSON that cannot be rebuilt, such as the receipt of a purge
	Versions []Version // of the documents that a transaction wrote, in request order
}

// OperationKey returns the key of the [Operation] identified by parts.
func OperationKey(tenant string, parts ...string) Key {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return Key{Tenant: tenant, Kind: KindOperation, ID: base64.RawURLEncoding.EncodeToString(sum[:])}
}

// Encode returns the msgpack encoding.
func (o *Operation) Encode() []byte { return EncodeRecord(o.wire, len(o.Body)) }

// DecodeOperation decodes the output of [Operation.Encode].
func DecodeOperation(p []byte) (*Operation, error) {
	return DecodeRecord(p, "operation record", (*Operation).wire)
}

func (o *Operation) wire(c *Codec) {
	c.Record(operationSchema, operationFields, 0)
	c.Bytes(&o.Content)
	Clamped(c, &o.Status, math.MaxInt)
	c.strings(&o.Header)
	c.Bytes(&o.Body)
	List(c, &o.Versions, 1, (*Codec).Version)
}
