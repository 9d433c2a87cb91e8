package redis

import (
	"strconv"
)

// reply buffers replies. Its methods write RESP3 types, or the RESP2 equivalents that Redis uses.
type reply struct {
	buf   []byte
	resp3 bool
}

// length writes the header of a length-prefixed type.
func (r *reply) length(kind byte, n int) {
	r.buf = append(r.buf, kind)
	r.buf = strconv.AppendInt(r.buf, int64(n), 10)
	r.buf = append(r.buf, '\r', '\n')
}

func (r *reply) line(kind byte, text string) {
	r.buf = append(r.buf, kind)
	r.buf = append(r.buf, text...)
	r.buf = append(r.buf, '\r', '\n')
}

func (r *reply) ok()                { r.line('+', "OK") }
func (r *reply) status(text string) { r.line('+', text) }
func (r *reply) integer(n int64)    { r.length(':', int(n)) }
func (r *reply) array(n int)        { r.length('*', n) }
func (r *reply) text(s string) {
	r.length('$', len(s))
	r.buf = append(append(r.buf, s...), '\r', '\n')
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

// overflowed reports whether the reply has exceeded the limit, in which case it is truncated and must not be sent.
func (r *reply) overflowed() bool { return len(r.buf) > maxReply }

func (r *reply) bulk(p []byte) {
	if r.overflowed() {
		return
	}
	r.length('$', len(p))
	r.buf = append(append(r.buf, p...), '\r', '\n')
}
func (r *reply) failure(err errorReply) { r.line('-', string(err)) }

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
		r.buf = append(r.buf, "_\r\n"...)
	} else {
		r.buf = append(r.buf, "$-1\r\n"...)
	}
}

// noArray writes a null array, which EXEC returns if a watched key has changed.
func (r *reply) noArray() {
	if r.resp3 {
		r.null()
	} else {
		r.buf = append(r.buf, "*-1\r\n"...)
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
		r.length('=', len(s)+len("txt:"))
		r.buf = append(append(append(r.buf, "txt:"...), s...), '\r', '\n')
	} else {
		r.text(s)
	}
}
