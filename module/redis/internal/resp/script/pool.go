package script

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"
)

const (
	// timeout is a script's time limit. After this long, Redis starts to refuse its other clients.
	timeout = 5 * time.Second
	// scriptBytes is the memory that one script may hold.
	scriptBytes = 64 << 20
	// smallBytes is the grant that a script gets without a reservation, so that large scripts cannot starve it.
	smallBytes = 512 << 10
	// minRunning and maxRunning bound the number of scripts that can run at once. Further ones wait.
	minRunning, maxRunning = 8, 128
)

// Reservation is the source of a large script's memory.
type Reservation interface {
	// Grow extends the reservation to at least total bytes, and reports whether it could.
	Grow(total int) bool
}

// Pool runs scripts, reusing interpreters between them. It is safe for concurrent use.
type Pool struct {
	open        func(*lua.LState)
	timeout     time.Duration
	scriptBytes int

	states  sync.Pool
	running chan struct{} // a semaphore
	// guaranteed maps each tenant to a semaphore for one more script, so that it never waits for other tenants.
	guaranteed sync.Map
}

// NewPool returns a pool. open adds libraries to the global variables of each new interpreter. Their functions must not
// keep state between scripts. unreserved is the number of bytes that the running scripts may hold in addition to their
// reservations, which determines how many run at once.
func NewPool(open func(*lua.LState), unreserved int64) *Pool {
	running := min(max(unreserved/smallBytes, minRunning), maxRunning)
	return &Pool{open: open, timeout: timeout, scriptBytes: scriptBytes, running: make(chan struct{}, running)}
}

// Run runs a script with the given global variables and returns its result. Library functions can retrieve host with
// [Host]. The caller releases memory once it no longer needs the result.
//
// If the script raises an error, Run returns a *lua.ApiError. Any other error, such as a [LimitError] or the cause of
// ctx, means that the script was aborted.
//
// Tenants never share an interpreter, so a sandbox escape cannot expose another tenant's keys.
func (p *Pool) Run(
	ctx context.Context, tenant string, script *lua.FunctionProto, globals map[string]lua.LValue, host any,
	memory Reservation,
) (lua.LValue, error) {
	found, ok := p.guaranteed.Load(tenant)
	if !ok {
		found, _ = p.guaranteed.LoadOrStore(tenant, make(chan struct{}, 1))
	}
	guaranteed := found.(chan struct{})
	select {
	case guaranteed <- struct{}{}:
		defer func() { <-guaranteed }()
	case p.running <- struct{}{}:
		defer func() { <-p.running }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, p.timeout, errTime)
	defer cancel()
	s, _ := p.states.Get().(*state)
	if s == nil || s.tenant != tenant {
		s = p.newState(tenant)
	}
	s.host, s.budget = host, budget{Context: ctx, state: s, memory: memory, done: ctx.Done(), credit: minCredit}
	for name, value := range globals {
		s.Env.RawSetString(name, value)
	}
	s.Push(s.NewFunctionFromProto(script))
	err := s.PCall(0, 1, nil)
	if aborted := s.aborted(err); aborted != nil {
		return nil, aborted // the interpreter is discarded
	}
	result := s.Get(-1) // nil after an error, which leaves the stack empty
	if s.reset(globals) {
		p.states.Put(s)
	}
	return result, err
}

// aborted returns the reason why a script that ended with err was aborted. It returns nil if the script returned, or
// raised an error that it would also raise on Redis.
func (s *state) aborted(err error) error {
	if stopped := s.budget.Err(); stopped != nil {
		return stopped
	}
	raised, ok := errors.AsType[*lua.ApiError](err)
	if !ok {
		return nil
	}
	switch text := lua.LVAsString(raised.Object); {
	case raised.Type == lua.ApiErrorPanic:
		return fmt.Errorf("script interpreter failed: %s", text)
	case strings.HasSuffix(text, " stack overflow"), strings.HasSuffix(text, " registry overflow"):
		return errStack
	}
	return nil
}
