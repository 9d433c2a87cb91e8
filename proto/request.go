package proto

// Request is an RPC request.
type Request struct {
	From   Sender
	ID     uint64 // random; the Reply has the same ID
	Method string
	Body   []byte
}

func (Request) kind() (number, fields int) { return 7, 5 }

func (r Request) wire(c *Codec) Message {
	c.sender(&r.From)
	c.Uint(&r.ID)
	c.String(&r.Method)
	c.Bytes(&r.Body)
	return result[Message](c, r)
}

// Reply is a reply to the [Request] with the same ID.
type Reply struct {
	From   Sender
	ID     uint64
	Body   []byte
	Error  string // why the request failed; empty if it succeeded
	Status ReplyStatus
}

// ReplyStatus distinguishes a final [Reply] from a provisional one.
type ReplyStatus uint8

// The statuses of a reply.
const (
	ReplyFinal   ReplyStatus = 0 // Body or Error is the result
	ReplyPending ReplyStatus = 1 // the request is being served, and a final reply will follow
	ReplyBusy    ReplyStatus = 2 // the request was not served, and may be repeated
)

func (Reply) kind() (number, fields int) { return 8, 6 }

func (r Reply) wire(c *Codec) Message {
	c.sender(&r.From)
	c.Uint(&r.ID)
	c.Bytes(&r.Body)
	c.String(&r.Error)
	Clamped(c, &r.Status, ReplyBusy)
	return result[Message](c, r)
}
