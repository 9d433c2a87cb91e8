package script

import (
	"context"
	"runtime"
	"runtime/metrics"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// LimitError reports that a script exceeded a limit. The script may have been interrupted at any point, so the caller
// must discard its effects.
type LimitError string

func (e LimitError) Error() string { return string(e) }

const (
	errTime       LimitError = "script exceeded its time limit; write not applied"
	errMemory     LimitError = "script needs too much memory; write not applied"
	errStack      LimitError = "script overflowed its stack; write not applied"
	errOverloaded LimitError = "node overloaded: the script needs too much memory; write not applied, try again"
)

const (
	// instructionBytes is a generous estimate of what one instruction allocates.
	instructionBytes = 256
	// minCredit and maxCredit bound the estimated allocations between two polls, in bytes. Most scripts end before the
	// first.
	minCredit = 128 << 10
	maxCredit = 1 << 20
)

// budget enforces the limits of one run. It serves as the interpreter's context, whose Done method is called before
// every instruction.
//
// Memory is checked in three stages, each of which keeps the next, more expensive one rare: charge adds up estimates,
// poll reads the allocation counter of the process, and measure traverses the script's values.
type budget struct {
	context.Context
	state  *state
	memory Reservation
	done   <-chan struct{} // closed once the script must stop
	err    error           // see stop

	// All in bytes.
	credit   int    // estimated allocations until the next poll
	held     int    // reachable at the last measurement
	baseline uint64 // the allocation counter at the last measurement
	reserved int    // see Reserve
	retained int    // see Retain
	granted  int    // what the script may use before it is measured again
}

// ended is a closed channel.
var ended = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func budgetOf(l *lua.LState) *budget { return l.Context().(*budget) }

// Done charges for one instruction, which may copy the values on the stack into a table.
func (b *budget) Done() <-chan struct{} {
	b.charge(instructionBytes + slotBytes*b.state.GetTop())
	return b.done
}

// Err returns the reason why the script must stop, or nil.
func (b *budget) Err() error {
	if b.err != nil || b.Context.Err() == nil {
		return b.err
	}
	return context.Cause(b.Context)
}

// stop makes every further instruction fail, so that pcall cannot resume the script.
func (b *budget) stop(err error) { b.err, b.done = err, ended }

// Abort stops the script with an error that pcall cannot catch, and that Run returns.
func Abort(l *lua.LState, err error) {
	b := budgetOf(l)
	b.stop(err)
	b.check()
}

// check raises a Lua error if the script must stop. Its charge makes a long library call yield the processor.
func (b *budget) check() {
	b.charge(instructionBytes / 4)
	select {
	case <-b.done:
		b.state.RaiseError("%v", b.Err())
	default:
	}
}

// charge notes that the script may have allocated about so many bytes.
func (b *budget) charge(bytes int) {
	b.credit -= bytes
	if b.credit < 0 {
		b.poll()
	}
}

// poll measures the script, unless the whole process has allocated too little for the script to exceed its grant.
func (b *budget) poll() {
	runtime.Gosched() // otherwise every busy script would delay every request by a time slice of 10 ms
	b.state.frames.forgetTailCalls()
	headroom := b.granted - b.held - b.reserved - b.retained - int(allocated()-b.baseline)
	if headroom < minCredit && b.err == nil {
		headroom = b.measure()
	}
	b.credit = min(max(headroom, minCredit), maxCredit)
}

// measure stops the script if it holds too much. Otherwise it renews the grant, and returns the room to grow in bytes.
func (b *budget) measure() (headroom int) {
	b.held = b.state.reachableBytes()
	b.baseline = allocated()
	used := b.held + b.reserved + b.retained
	headroom = used/2 + 2*minCredit
	switch {
	case used > b.state.pool.scriptBytes:
		b.stop(errMemory)
	case used+headroom > smallBytes && !b.memory.Grow(used+headroom-smallBytes):
		b.stop(errOverloaded)
	default:
		b.granted = used + headroom
	}
	return headroom
}

// allocated returns the number of bytes that the process has ever allocated.
func allocated() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// metered wraps a library function. It releases the function's reservations and charges for its results. After an
// error, the enclosing pcall does both.
func metered(function lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		b := budgetOf(l)
		reserved := b.reserved
		results := function(l)
		b.reserved = reserved
		bytes, charged := 0, results
		for i := 0; i < charged; i++ {
			value := l.Get(l.GetTop() - i)
			if value.Type() == lua.LTTable {
				charged = l.GetTop() // it may contain copies of the arguments
			}
			if i < results || value.Type() == lua.LTString {
				bytes += shallowBytes(value)
			}
		}
		b.charge(bytes)
		return results
	}
}

// Reserve counts memory that the calling library function is about to allocate, until that function returns. It raises
// a Lua error if the script exceeds any limit.
func Reserve(l *lua.LState, bytes int) {
	b := budgetOf(l)
	if bytes > b.state.pool.scriptBytes {
		Abort(l, errMemory)
	}
	b.reserved += bytes
	b.charge(bytes)
	b.check()
}

// Built is like Reserve, for a part of its result that the calling library function has just built.
func Built(l *lua.LState, value lua.LValue) { Reserve(l, shallowBytes(value)) }

// Retain counts memory that the host keeps for the script, until the script ends.
func Retain(l *lua.LState, bytes int) {
	b := budgetOf(l)
	b.retained += bytes
	b.charge(bytes)
}

// builder builds a string from reserved memory.
type builder struct {
	strings.Builder
	l *lua.LState
}

func (b *builder) write(part string) {
	Reserve(b.l, len(part))
	b.WriteString(part)
}

// Write implements io.Writer.
func (b *builder) Write(part []byte) (int, error) {
	Reserve(b.l, len(part))
	return b.Builder.Write(part)
}

// WriteByte implements io.ByteWriter.
func (b *builder) WriteByte(c byte) error {
	Reserve(b.l, 1)
	return b.Builder.WriteByte(c)
}

// quote writes text between double quotes. escaper must replace single bytes.
func (b *builder) quote(text string, escaper *strings.Replacer) {
	b.write(`"`)
	for text != "" {
		n := min(len(text), 4096) // escaping multiplies the size
		b.write(escaper.Replace(text[:n]))
		text = text[n:]
	}
	b.write(`"`)
}
