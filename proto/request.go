package proto

// Request is an RPC request.
type Request struct {
	From   Sender
	ID     uint64 // random; the Reply has the same ID
	Method string
	Body   []byte
	Reply  ReplyPath // NoReply means the same as ReplyStream
}

func (Request) kind() (number, fields int) { return 7, 6 }

func (r Request) encode(e *encoder) {
	e.sender(r.From)
	e.uint(r.ID)
	e.string(r.Method)
	e.bytes(r.Body)
	e.uint(uint64(r.Reply))
}

func (Request) decode(d *decoder) Message {
	return Request{From: d.sender(), ID: d.uint(), Method: d.string(), Body: d.bytes(), Reply: d.replyPath()}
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

func (r Reply) encode(e *encoder) {
	e.sender(r.From)
	e.uint(r.ID)
	e.bytes(r.Body)
	e.string(r.Error)
	e.uint(uint64(r.Status))
}

func (Reply) decode(d *decoder) Message {
	return Reply{
		From: d.sender(), ID: d.uint(), Body: d.bytes(), Error: d.string(),
		Status: ReplyStatus(min(d.optionalUint(), uint64(ReplyBusy))),
	}
}
