package script

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const (
	// maxSteps is a script's instruction budget, worth a few tens of milliseconds.
	maxSteps = 1_000_000
	// maxBytes is a script's allocation budget, including memory that it does not retain.
	maxBytes = 64 << 20
	// checkSteps is the number of instructions between deadline checks.
	checkSteps = 1000
)

// ErrLimit is returned when a script exceeds its time or memory budget.
var ErrLimit = errors.New("the script needs too many steps or too much memory")

// budget tracks a script's remaining resources. It serves as the interpreter's context, whose Done method is called
// before every instruction.
type budget struct {
	context.Context
	host  any // see Host
	steps int
	bytes int

	random *rand.Rand // created on first use
}

// ended is a closed channel, returned by Done to abort a script.
var ended = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func (b *budget) reset(ctx context.Context, host any) {
	*b = budget{Context: ctx, host: host, steps: maxSteps, bytes: maxBytes}
}

// Done charges one instruction and aborts the script if the budget is exhausted.
func (b *budget) Done() <-chan struct{} {
	b.steps--
	if b.steps < 0 || b.steps%checkSteps == 0 && b.Context.Err() != nil {
		b.steps = -1 // keep pcall from resuming the script
		return ended
	}
	return nil
}

// Err implements context.Context.
func (b *budget) Err() error {
	if b.steps < 0 {
		return ErrLimit
	}
	return nil
}

func budgetOf(l *lua.LState) *budget { return l.Context().(*budget) }

// work charges steps for an expensive function and aborts the script if the budget is exhausted.
func work(l *lua.LState, steps int) {
	b := budgetOf(l)
	if b.steps -= steps; b.steps < 0 {
		l.RaiseError("%v", ErrLimit)
	}
}

// Spend charges for an allocation in advance and aborts the script if the budget is exhausted.
func Spend(l *lua.LState, bytes int) {
	b := budgetOf(l)
	if bytes < 0 || bytes > b.bytes {
		b.steps = -1
		l.RaiseError("%v", ErrLimit)
	}
	b.bytes -= bytes
}

// builder builds a string at the expense of a script's budget.
type builder struct {
	strings.Builder
	l *lua.LState
}

func (b *builder) write(part string) {
	Spend(b.l, len(part))
	b.WriteString(part)
}

// Host returns the host value passed to Run, for use by the functions that Pool.Open adds.
func Host(l *lua.LState) any { return budgetOf(l).host }
