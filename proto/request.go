package proto

// Request asks one node for an answer. The sender waits for the [Reply].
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

// Reply answers the [Request] with the same ID.
type Reply struct {
	From  Sender
	ID    uint64
	Body  []byte
	Error string // why the request failed; empty if it succeeded
}

func (Reply) kind() (number, fields int) { return 8, 5 }

func (r Reply) encode(e *encoder) {
	e.sender(r.From)
	e.uint(r.ID)
	e.bytes(r.Body)
	e.string(r.Error)
}

func (Reply) decode(d *decoder) Message {
	return Reply{From: d.sender(), ID: d.uint(), Body: d.bytes(), Error: d.string()}
}
