package history

import (
	"fmt"

	"github.com/anishathalye/porcupine"

	"klatch/proto"
)

// phase says whether a key was not yet created, exists, or was deleted. A key never returns to an earlier phase.
type phase uint8

const (
	unborn phase = iota
	live
	dead
)

// register is the state of one key.
type register struct {
	phase   phase
	version proto.Version // 0 if a step with an unknown outcome wrote it
	highest proto.Version // the highest known version; an unknown version is always higher
	value   string

	certain int          // number of steps with a known outcome that were done
	fresh   bool         // the last step has an unknown outcome, and no later step has noticed it
	used    [classes]int // number of steps of each class that were tried
}

// model decides which answers are possible for one key.
//
// A step with an unknown outcome may have been done at any time, or never. It would take too long to try all possible
// times. So the model tries such a step in only two places: just before a step that notices it, and at the end. This is
// enough. If a step is overwritten before another step notices it, the result is the same as if it was done at the end.
//
// If no operation can distinguish several of these steps, the model tries the step that started first. A step can be
// done at any time after its start, so the first step fits wherever a later one fits.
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

// perhaps applies a step with an unknown outcome. It returns false if the model does not try the step in this place.
// When all steps with a known outcome are done, perhaps changes nothing, because no later answer can depend on the step.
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

// notices reports whether the result of s depends on the step before s. The result depends on that step if the step can
// change the answer of s, or if s keeps a part of the record.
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

// take reports whether the step is possible, and returns the state after it.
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

// seen returns the state after the answer of a step has shown the version of the record.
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

// grows reports whether the version of a write is higher than the version of the record.
func (r register) grows(s step) bool { return s.Version == 0 || s.Version > r.highest }

// matches reports whether the record can have the version. If a step with an unknown outcome wrote the record, the
// version of the record is not known. Then matches accepts a version that no known write has. This version must be
// higher than all known versions.
func (r register) matches(s step, version proto.Version) bool {
	return r.version == version || r.version == 0 && s.foreign && version > r.highest
}
