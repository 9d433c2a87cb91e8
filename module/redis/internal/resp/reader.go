package resp

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"

	"klatch/internal/budget"
)

// Per-command limits. They are much lower for unauthenticated clients, since anyone can connect.
const (
	maxArguments = 1 << 20
	maxArgument  = 64 << 20 // bytes
	maxCommand   = 64 << 20 // bytes, all arguments combined

	maxUnauthArguments = 10
	maxUnauthArgument  = 16 << 10

	maxInline = 64 << 10 // bytes in an inline command

	readBuffer = budget.Tiny
	// argumentBytes is the size of an entry in the argument list. It is doubled, since the list is reserved when the
	// buffer doubles, and as many arguments may follow.
	argumentBytes = 2 * 24
)

// protocolError reports malformed input. The server sends it to the client and closes the connection.
type protocolError string

func (e protocolError) Error() string { return "Protocol error: " + string(e) }

// errIncomplete means that the buffer holds only part of a command.
var errIncomplete = errors.New("incomplete command")

// reader parses commands. Their arguments alias its buffer and are valid until the next call to wait.
type reader struct {
	source io.Reader
	buf    []byte
	begin  int  // offset of the first unparsed byte in buf
	need   int  // lower bound on the bytes missing from the next command
	known  bool // the client is authenticated

	held budget.Reservation // covers buf and the argument list

	checked progress // of an incomplete command, so that each packet does not cost a pass over all earlier ones
}

// progress is the validated part of a command.
type progress struct {
	arguments int
	length    int // bytes after the array header
	total     int // bytes in the arguments
}

// wait blocks until more input arrives. Call it after next returns errIncomplete.
func (r *reader) wait() error {
	if r.begin == len(r.buf) {
		r.buf, r.begin = r.buf[:0], 0
	}
	return r.fill(r.need)
}

// fill reads more input, first making room for need more bytes. It returns budget.ErrExhausted if there is no memory.
func (r *reader) fill(need int) error {
	if r.begin > 0 && len(r.buf)+max(need, 1) > cap(r.buf) {
		r.buf = r.buf[:copy(r.buf, r.buf[r.begin:])]
		r.begin = 0
	}
	if room := cap(r.buf) - len(r.buf); room < min(max(need, 1), readBuffer) {
		// A client can inflate the declared length for free, so it counts fully only once the command is large.
		// Then it is reserved all at once, so that clients do not wait for each other with half a command each.
		size, list := max(2*cap(r.buf), len(r.buf)+need)+readBuffer, 0
		switch {
		case len(r.buf)+need <= readBuffer:
			size = readBuffer
		case cap(r.buf) < budget.Small:
			size = min(size, 4*max(cap(r.buf), readBuffer), budget.Small)
		default:
			list = budget.Excess(argumentBytes * r.checked.arguments)
		}
		if err := r.held.Await(context.Background(), size+list); err != nil {
			return err
		}
		r.buf = append(make([]byte, 0, size), r.buf...)
	}
	n, err := r.source.Read(r.buf[len(r.buf):cap(r.buf)])
	r.buf = r.buf[:len(r.buf)+n]
	if n > 0 {
		return nil
	}
	return err
}

// midLarge reports whether the buffer holds the start of a command that may need a reservation.
func (r *reader) midLarge() bool { return len(r.buf)-r.begin+r.need > readBuffer }

// trim frees a large buffer that is no longer needed, and reports whether it did.
func (r *reader) trim() bool {
	if cap(r.buf) <= readBuffer || r.midLarge() {
		return false
	}
	r.buf = append(make([]byte, 0, readBuffer), r.buf[r.begin:]...)
	r.begin = 0
	r.held.Release()
	return true
}

// skip discards the incomplete command without buffering its remainder, so that the connection stays usable.
func (r *reader) skip() error {
	r.held.Release()
	in := bufio.NewReaderSize(io.MultiReader(bytes.NewReader(r.buf[r.begin:]), r.source), readBuffer)
	*r = reader{source: r.source, known: r.known, held: r.held}
	header := func(kind byte) (int, error) {
		line, err := in.ReadSlice('\n')
		if err != nil {
			return 0, err
		}
		if n, ok := number(bytes.TrimSpace(line[1:])); ok && line[0] == kind && n >= 0 && n <= maxArgument {
			return n, nil
		}
		return 0, protocolError("invalid length")
	}
	count, err := header('*')
	for ; count > 0 && err == nil; count-- {
		var size int
		if size, err = header('$'); err == nil {
			_, err = in.Discard(size + 2)
		}
	}
	rest, _ := in.Peek(in.Buffered()) // cannot fail
	r.buf = bytes.Clone(rest)
	return err
}

// next appends the arguments of the next buffered command to dst. It returns errIncomplete if no complete command is
// buffered.
func (r *reader) next(dst [][]byte) ([][]byte, error) {
	for r.need = 1; r.begin < len(r.buf); {
		parse := r.parseInline
		if r.buf[r.begin] == '*' {
			parse = r.parseArray
		}
		if arguments, err := parse(dst); err != nil || len(arguments) > len(dst) { // Redis ignores empty commands
			return arguments, err
		}
	}
	return nil, errIncomplete
}

// parseArray parses a command that is a RESP array, and advances r.begin past it.
func (r *reader) parseArray(dst [][]byte) ([][]byte, error) {
	line, at, err := r.line(r.begin+1, "too big mbulk count string")
	if err != nil {
		return nil, err
	}
	count, ok := number(line)
	switch {
	case !ok || count > maxArguments:
		return nil, protocolError("invalid multibulk length")
	case count > maxUnauthArguments && !r.known:
		return nil, protocolError("unauthenticated multibulk length")
	}
	first, kept, resumed, total := at, len(dst), r.checked.arguments > 0, r.checked.total
	at += r.checked.length
	for i := r.checked.arguments; i < count; i++ {
		r.checked = progress{i, at - first, total}
		if at == len(r.buf) {
			return nil, errIncomplete
		}
		if r.buf[at] != '$' {
			return nil, protocolError(fmt.Sprintf("expected '$', got '%c'", r.buf[at]))
		}
		if line, at, err = r.line(at+1, "too big bulk count string"); err != nil {
			return nil, err
		}
		size, ok := number(line)
		total += size
		switch {
		case !ok || size < 0 || size > maxArgument || total > maxCommand:
			return nil, protocolError("invalid bulk length")
		case size > maxUnauthArgument && !r.known:
			return nil, protocolError("unauthenticated bulk length")
		}
		if missing := at + size + 2 - len(r.buf); missing > 0 {
			r.need = missing
			return nil, errIncomplete
		}
		dst = append(dst, r.buf[at:at+size:at+size])
		at += size + 2
	}
	r.checked = (progress{})
	if resumed { // dst lacks the arguments that arrived earlier
		return r.parseArray(dst[:kept])
	}
	r.begin = at
	return dst, nil
}

// line returns the line that starts at begin and the offset just past it.
func (r *reader) line(begin int, tooLong protocolError) (line []byte, end int, err error) {
	length := bytes.IndexByte(r.buf[begin:], '\r')
	switch {
	case length < 0 && len(r.buf)-begin > maxInline:
		return nil, 0, tooLong
	case length < 0, begin+length+2 > len(r.buf):
		return nil, 0, errIncomplete
	}
	return r.buf[begin : begin+length], begin + length + 2, nil
}

// number parses a RESP length.
func number(line []byte) (int, bool) {
	if n := len(line); n > 0 && n < 10 && line[0] >= '1' { // allocation-free fast path
		value := 0
		for _, c := range line {
			if c < '0' || c > '9' {
				return 0, false
			}
			value = 10*value + int(c-'0')
		}
		return value, true
	}
	value, err := strconv.ParseInt(string(line), 10, 64)
	return int(min(value, math.MaxInt32)), err == nil
}

// parseInline parses an inline command: a single line of text, as typed in telnet.
func (r *reader) parseInline(dst [][]byte) ([][]byte, error) {
	length := bytes.IndexByte(r.buf[r.begin:], '\n')
	if length < 0 {
		if len(r.buf)-r.begin > maxInline {
			return nil, protocolError("too big inline request")
		}
		return nil, errIncomplete
	}
	arguments, ok := splitLine(dst, bytes.TrimSuffix(r.buf[r.begin:r.begin+length], []byte{'\r'}))
	if !ok {
		return nil, protocolError("unbalanced quotes in request")
	}
	r.begin += length + 1
	return arguments, nil
}
