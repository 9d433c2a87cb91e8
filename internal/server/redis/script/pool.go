package script

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	lua "github.com/yuin/gopher-lua"
)

const (
	// timeout is a script's time limit. After this long, Redis starts to refuse its other clients.
	timeout = 5 * time.Second
	// scriptBytes is the memory that one script may hold.
	scriptBytes = 64 << 20
	// sharedBytes limits the sum of all scripts' grants, not counting smallBytes of each.
	sharedBytes = 128 << 20
	// smallBytes is the grant that a script gets regardless of the others, so that large scripts cannot starve it.
	smallBytes = 512 << 10
	// maxRunning is the number of scripts that can run at once. Further ones wait.
	maxRunning = 128
)

// Pool runs scripts, reusing interpreters between them. It is safe for concurrent use.
type Pool struct {
	open                     func(*lua.LState)
	timeout                  time.Duration
	scriptBytes, sharedBytes int

	states  sync.Pool
	running chan struct{} // a semaphore
	granted atomic.Int64  // the part of sharedBytes in use
}

// NewPool returns a pool. open adds libraries to the global variables of each new interpreter. Their functions must not
// keep state between scripts.
func NewPool(open func(*lua.LState)) *Pool {
	return &Pool{
		open: open, timeout: timeout, scriptBytes: scriptBytes, sharedBytes: sharedBytes,
		running: make(chan struct{}, maxRunning),
	}
}

// Run runs a script with the given global variables and returns its result. Library functions can retrieve host with
// [Host].
//
// If the script raises an error, Run returns a *lua.ApiError. Any other error, such as a [LimitError] or the cause of
// ctx, means that the script was aborted.
//
// Tenants never share an interpreter, so a sandbox escape cannot expose another tenant's keys.
func (p *Pool) Run(
	ctx context.Context, tenant string, script *lua.FunctionProto, globals map[string]lua.LValue, host any,
) (lua.LValue, error) {
	select {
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
	s.host, s.budget = host, budget{Context: ctx, state: s, done: ctx.Done(), credit: minCredit}
	for name, value := range globals {
		s.Env.RawSetString(name, value)
	}
	s.Push(s.NewFunctionFromProto(script))
	err := s.PCall(0, 1, nil)
	p.regrant(s.budget.granted, 0)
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

// regrant changes the size of a script's grant. It returns false if too little shared memory is left.
func (p *Pool) regrant(from, to int) bool {
	more := int64(max(to, smallBytes) - max(from, smallBytes))
	if more != 0 && p.granted.Add(more) > int64(p.sharedBytes) && more > 0 {
		p.granted.Add(-more)
		return false
	}
	return true
}
