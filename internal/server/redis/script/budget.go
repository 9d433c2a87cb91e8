package script

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	lua "github.com/yuin/gopher-lua"
)

const (
	// maxSteps is how many instructions a script may execute: some hundredths of a second.
	maxSteps = 1_000_000
	// maxBytes is how many bytes a script may make, also if it does not keep them.
	maxBytes = 64 << 20
	// checkSteps is how many instructions pass between two looks at the clock.
	checkSteps = 1000
)

// ErrLimit is returned for a script that needs too much time or memory.
var ErrLimit = errors.New("the script needs too many steps or too much memory")

// budget is what a script may still use. It is the context of the interpreter, which calls Done before each instruction.
type budget struct {
	context.Context
	host  any // see Host
	steps int
	bytes int

	random *rand.Rand // nil until the script uses it
}

// ended is the channel that ends a script.
var ended = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func (b *budget) reset(ctx context.Context, host any) {
	*b = budget{Context: ctx, host: host, steps: maxSteps, bytes: maxBytes}
}

// Done counts an instruction. It ends the script if nothing is left of the budget.
func (b *budget) Done() <-chan struct{} {
	b.steps--
	if b.steps < 0 || b.steps%checkSteps == 0 && b.Context.Err() != nil {
		b.steps = -1 // so that pcall cannot go on
		return ended
	}
	return nil
}

// Err implements context.Context.
func (b *budget) Err() error {
	if b.steps < 0 || b.bytes < 0 {
		return ErrLimit
	}
	return nil
}

// Deadline implements context.Context.
func (b *budget) Deadline() (time.Time, bool) { return b.Context.Deadline() }

func budgetOf(l *lua.LState) *budget { return l.Context().(*budget) }

// work takes steps from the budget for a function that does much at once. It ends the script if there are not enough.
func work(l *lua.LState, steps int) {
	b := budgetOf(l)
	if b.steps -= steps; b.steps < 0 {
		b.steps = -1
		l.RaiseError("%s", ErrLimit.Error())
	}
}

// Spend takes bytes from the budget before they are made. It ends the script if there are not enough.
func Spend(l *lua.LState, bytes int) {
	b := budgetOf(l)
	if bytes < 0 || bytes > b.bytes {
		b.bytes, b.steps = -1, -1
		l.RaiseError("%s", ErrLimit.Error())
	}
	b.bytes -= bytes
}

// Host returns what the caller has passed to Run. It is for the functions of Libraries.
func Host(l *lua.LState) any { return budgetOf(l).host }
