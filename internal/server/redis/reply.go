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

// overflowed reports whether the reply has exceeded the limit, in which case it is truncated and must not be sent.
func (r *reply) overflowed() bool { return len(r.buf) > maxReply }

func (r *reply) bulk(p []byte) {
	if r.overflowed() {
		return
	}
	r.length('$', len(p))
	r.buf = append(append(r.buf, p...), '\r', '\n')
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
