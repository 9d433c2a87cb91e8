package resp

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"

	"klatch/internal/budget"
)

// reply buffers replies. Its methods write RESP3 types, or the RESP2 equivalents that Redis uses.
type reply struct {
	buf   []byte
	spare []byte // the previous buf, while it is one from replyBuffers
	resp3 bool

	streams    bool          // large strings go into large instead of buf
	large      []largeString // in order
	largeBytes int

	held    budget.Reservation
	err     error // set if a string was dropped, so that the reply must not be sent
	wanted  int   // the size that the budget last refused
	awaited bool  // see awaitRoom
}

// replyBuffers has the buffers for replies above budget.Tiny, which idle connections do not keep.
var replyBuffers = sync.Pool{New: func() any { return new([budget.Small]byte) }}

// largeString is an immutable string that is sent from where it is stored, without a copy.
type largeString struct {
	at   int // offset in reply.buf
	text []byte
}

// size returns the number of buffered bytes.
func (r *reply) size() int { return len(r.buf) + r.largeBytes }

// full reports whether the replies must be sent before the next command runs.
func (r *reply) full() bool { return r.size() >= flushBytes }

// truncate discards what was written since buf had the given length.
func (r *reply) truncate(length int) {
	r.buf, r.err = r.buf[:length], nil
	for last := len(r.large) - 1; last >= 0 && r.large[last].at > length; last-- {
		r.largeBytes -= len(r.large[last].text)
		r.large = slices.Delete(r.large, last, last+1)
	}
}

// sendTo writes the buffered replies to w, and releases their memory.
func (r *reply) sendTo(w io.Writer) error {
	err := r.writeTo(w)
	r.release()
	r.awaited = false
	return err
}

// release ends the reservation, and gives up the capacity that it has covered.
func (r *reply) release() {
	if old := r.buf; cap(old) > 2*budget.Tiny { // append rounds up
		r.buf = append(r.spare[:0], old...)
		r.spare = nil
		if cap(old) == budget.Small {
			replyBuffers.Put((*[budget.Small]byte)(old[:budget.Small]))
		}
	}
	r.held.Release()
}

// writeTo is like sendTo, but keeps the reservation for the rest of a reply.
func (r *reply) writeTo(w io.Writer) (err error) {
	if len(r.large) == 0 {
		_, err = w.Write(r.buf)
	} else {
		parts, from := make(net.Buffers, 0, 2*len(r.large)+1), 0
		for _, s := range r.large {
			parts = append(parts, r.buf[from:s.at], s.text)
			from = s.at
		}
		parts = append(parts, r.buf[from:])
		_, err = parts.WriteTo(w)
	}
	r.truncate(0)
	return err
}

// length writes the header of a length-prefixed type.
func (r *reply) length(kind byte, n int) {
	r.buf = append(strconv.AppendInt(append(r.buf, kind), int64(n), 10), "\r\n"...)
}

func (r *reply) line(kind byte, text string) {
	r.buf = append(append(append(r.buf, kind), text...), "\r\n"...)
}

func (r *reply) ok()                    { r.line('+', "OK") }
func (r *reply) status(text string)     { r.line('+', text) }
func (r *reply) integer(n int64)        { r.length(':', int(n)) }
func (r *reply) array(n int)            { r.length('*', n) }
func (r *reply) count(n int)            { r.length(':', n) }
func (r *reply) text(s string)          { r.blob('$', s) }
func (r *reply) failure(err errorReply) { r.line('-', string(err)) }

// blob writes a length-prefixed string.
func (r *reply) blob(kind byte, s string) {
	if r.reserve(len(s)) != nil {
		return
	}
	r.length(kind, len(s))
	r.buf = append(append(r.buf, s...), "\r\n"...)
}

// texts writes an array of strings.
func (r *reply) texts(all []string) {
	r.array(len(all))
	for _, s := range all {
		r.text(s)
	}
}

// maxReply caps the size of a reply in bytes, since a short command can request a large value many times.
const maxReply = 128 << 20

// reserve reserves memory for the buffered replies and n more bytes. It does not wait, because the caller holds the
// data and may be in a transaction. Its error is sticky until truncate.
func (r *reply) reserve(n int) error {
	total := r.size() + n
	if total > maxReply {
		r.err = errReplyTooLarge
	}
	if total <= budget.Tiny || r.grow(total) != nil {
		return r.err
	}
	if r.streams && total <= flushBytes && cap(r.buf) <= 2*budget.Tiny {
		r.spare = r.buf
		r.buf = append(replyBuffers.Get().(*[budget.Small]byte)[:0], r.buf...)
	}
	return nil
}

// hold reserves total bytes of working memory, unless they are few. Like reserve, it returns the sticky error.
func (r *reply) hold(total int) error {
	if total <= budget.Small {
		return r.err
	}
	return r.grow(total)
}

func (r *reply) grow(total int) error {
	const step = budget.Small // saves locking the budget for every string
	total = (total + step - 1) / step * step
	if r.err == nil && !r.held.Grow(total) {
		r.err, r.wanted = budget.ErrExhausted, total
	}
	return r.err
}

// awaitRoom reports whether a command that failed with err should run again. If the budget had no room for its reply,
// awaitRoom waits for that room. It waits only once per flush, however long the pipeline is.
func (r *reply) awaitRoom(ctx context.Context, err error) bool {
	if !errors.Is(err, budget.ErrExhausted) || r.awaited {
		return false
	}
	r.awaited = true
	r.release()
	return r.held.Await(ctx, r.wanted) == nil
}

// bulk writes a string, which must not change until the reply is sent.
func (r *reply) bulk(p []byte) {
	if r.reserve(len(p)) == nil {
		r.reservedBulk(p)
	}
}

// reservedBulk is like bulk, for a string whose memory is already reserved.
func (r *reply) reservedBulk(p []byte) {
	r.length('$', len(p))
	if r.streams && len(p) > flushBytes {
		r.large, r.largeBytes = append(r.large, largeString{len(r.buf), p}), r.largeBytes+len(p)
	} else {
		r.buf = append(r.buf, p...)
	}
	r.buf = append(r.buf, '\r', '\n')
}

// bulks writes strings without an array header.
func (r *reply) bulks(all [][]byte) {
	for _, p := range all {
		r.bulk(p)
	}
}

// truth writes 1 for true and 0 for false.
func (r *reply) truth(is bool) {
	if is {
		r.integer(1)
	} else {
		r.integer(0)
	}
}

// null writes a null reply.
func (r *reply) null() {
	if r.resp3 {
		r.line('_', "")
	} else {
		r.line('$', "-1")
	}
}

// noArray writes a null array, which EXEC returns if a watched key has changed.
func (r *reply) noArray() {
	if r.resp3 {
		r.null()
	} else {
		r.array(-1)
	}
}

// mapping writes the header of a map with n pairs. The caller then writes the keys and values.
func (r *reply) mapping(n int) {
	if r.resp3 {
		r.length('%', n)
	} else {
		r.array(2 * n)
	}
}

// set writes the header of a set with n members.
func (r *reply) set(n int) {
	if r.resp3 {
		r.length('~', n)
	} else {
		r.array(n)
	}
}

// verbatim writes a verbatim string, which redis-cli prints unescaped.
func (r *reply) verbatim(s string) {
	if r.resp3 {
		r.blob('=', "txt:"+s)
	} else {
		r.text(s)
	}
}

// values writes strings, integers and slices of them. It is for replies with a fixed structure, off the hot path.
func (r *reply) values(all ...any) {
	for _, value := range all {
		switch v := value.(type) {
		case string:
			r.text(v)
		case int:
			r.count(v)
		case int64:
			r.integer(v)
		case []string:
			r.texts(v)
		default:
			r.list(v.([]any)...)
		}
	}
}

// list writes an array of values.
func (r *reply) list(values ...any) {
	r.array(len(values))
	r.values(values...)
}

// dictionary writes a map of alternating keys and values.
func (r *reply) dictionary(pairs ...any) {
	r.mapping(len(pairs) / 2)
	r.values(pairs...)
}
