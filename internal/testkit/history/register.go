package history

import (
	"fmt"

	"github.com/anishathalye/porcupine"

	"klatch/proto"
)

// phase is a key's lifecycle stage: not yet created, live, or deleted. It only moves forward.
type phase uint8

const (
	unborn phase = iota
	live
	dead
)

// register is the state of one key.
type register struct {
	phase   phase
	version proto.Version // 0 if written by an indeterminate step
	highest proto.Version // the highest known version; an unknown version is always higher
	value   string

	certain int          // number of steps with a known outcome applied so far
	fresh   bool         // the last step was indeterminate and has not been observed yet
	used    [classes]int // number of steps tried, per class
}

// model is the sequential specification of one key.
//
// An indeterminate step may take effect at any time, or never, and trying every position would be too slow. The model
// tries only two: just before a step that observes it, and at the end. That suffices, because a step that is
// overwritten unobserved is equivalent to one placed at the end.
//
// Among indistinguishable steps, the model tries the one invoked first, which fits wherever a later one does.
var model = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, _ any) (bool, any) {
		r, s := state.(register), input.(step)
		if s.Outcome == Unknown {
			return r.perhaps(s)
		}
		if r.fresh && !s.notices() {
			return false, r
		}
		possible, next := r.take(s)
		next.certain, next.fresh = r.certain+1, false
		return possible, next
	},
	Hash: func(state any) uint64 {
		r := state.(register)
		return uint64(r.version)<<2 | uint64(r.phase)
	},
	DescribeOperation: func(input, _ any) string { return input.(step).String() },
	DescribeState:     func(state any) string { return fmt.Sprintf("%+v", state) },
}

// perhaps applies an indeterminate step, or returns false if the model does not try it at this position. Once all steps
// with a known outcome are applied it is a no-op, since no response can depend on it.
func (r register) perhaps(s step) (bool, register) {
	if r.certain == s.certain {
		return true, r
	}
	if r.fresh && s.Kind != CAS || s.class != distinct && s.rank != r.used[s.class] {
		return false, r
	}
	possible, next := r.take(s)
	next.fresh = true
	next.used[s.class]++
	return possible, next
}

// notices reports whether s observes the preceding step: that step can affect its response, or s preserves part of the
// record.
func (s step) notices() bool {
	switch s.Kind {
	case Create, Delete:
		return s.Outcome != OK
	case Write:
		return s.Outcome != OK || s.Value == ""
	default:
		return true
	}
}

// take reports whether the step is legal, and returns the resulting state.
func (r register) take(s step) (bool, register) {
	switch s.Outcome {
	case Absent:
		return r.phase != live, r
	case Conflict:
		possible := r.phase == live && r.version != s.Expect && (s.Version == 0 || r.matches(s, s.Version))
		return possible, r.seen(s)
	}
	switch s.Kind {
	case Read:
		return r.phase == live && r.matches(s, s.Version) && (s.Value == "" || s.Value == r.value), r.seen(s)
	case Create:
		return r.phase == unborn, r.write(s)
	case Write:
		return r.phase != dead && r.grows(s), r.write(s)
	case CAS:
		return r.phase == live && r.matches(s, s.Expect) && r.grows(s), r.write(s)
	default: // Delete
		r.phase, r.version, r.highest, r.value = dead, 0, 0, ""
		return true, r
	}
}

// seen returns the state after a step's response has revealed the record's version.
func (r register) seen(s step) register {
	if r.version == 0 {
		r.version = s.Version
	}
	r.highest = max(r.highest, s.Version)
	return r
}

func (r register) write(s step) register {
	r.phase, r.version, r.highest = live, s.Version, max(r.highest, s.Version)
	if s.Value != "" {
		r.value = s.Value
	}
	return r
}

// grows reports whether a write increases the record's version.
func (r register) grows(s step) bool { return s.Version == 0 || s.Version > r.highest }

// matches reports whether the record can have the given version. After an indeterminate write its version is unknown,
// and matches accepts any version that belongs to no known write and exceeds all known ones.
func (r register) matches(s step, version proto.Version) bool {
	return r.version == version || r.version == 0 && s.foreign && version > r.highest
}
