// Package serialtest checks that overlapping requests store only sessions that some of them, run one at a time, could
// have produced. A request may count only up to one of its saves.
//
// [Generate] returns random handlers in a random overlap, and [History.Run] runs them on a [Store]. A store that saves
// each attribute separately also reaches other sessions, and [History.RunByAttribute] checks those. The package uses
// none of the product's code, so it can judge other session stores too.
package serialtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
)

// State is the attributes of a session. Each value is compact JSON, with the members of an object in sorted order.
type State map[string]string

// Session is one request's view of its session. Values are as in [State].
type Session interface {
	Get(name string) string // "" if absent
	Names() []string        // in any order
	Values() State
	Set(name, value string)
	Delete(name string)
	Clear()

	// Save saves explicitly, and Rotate gives the session a new ID, which may also save it. They return false if the
	// store refuses. The handler then skips its remaining steps.
	Save() bool
	Rotate() bool

	// End sends the response, with the save that the framework makes at that point.
	End()
}

// Editor is a [Session] whose objects can change in place. Other sessions get a call of Set instead.
type Editor interface {
	// Edit gives the object that Get has returned the members of another object.
	Edit(name, object string)
	// PutBack assigns the object that Get has returned, whose value is object.
	PutBack(name, object string)
}

// Op is a kind of [Step].
type Op string

// The kinds of steps.
const (
	Get          Op = "get"
	ListNames    Op = "names"
	ListValues   Op = "values"
	Set          Op = "set"           // assigns Value, without reading
	Derive       Op = "derive"        // assigns a hash of all that the request has read
	Default      Op = "default"       // assigns back what it reads, or Value if the attribute is absent
	DeriveMember Op = "derive-member" // is Derive for the member Value of an object, which it creates if necessary
	DeleteMember Op = "delete-member" // deletes the member Value, if the attribute is an object
	Delete       Op = "delete"
	Clear        Op = "clear"
	Save         Op = "save"
	Rotate       Op = "rotate"
)

func (op Op) reads() bool { return op == Get || op == ListNames || op == ListValues }

// Step is one statement of a handler.
type Step struct {
	Op          Op
	Name, Value string
}

func (s Step) saves() bool { return s.Op == Save || s.Op == Rotate }

func (s Step) String() string { return strings.TrimSpace(fmt.Sprint(s.Op, " ", s.Name, " ", s.Value)) }

// Request is a web request with its handler.
type Request struct {
	Method string // GET or POST
	Status int    // 200 or 303
	Locked bool   // it holds the session's lock from its beginning to its end
	Steps  []Step
}

// ReadOnly reports whether all steps only read.
func (r Request) ReadOnly() bool {
	return !slices.ContainsFunc(r.Steps, func(s Step) bool { return !s.Op.reads() })
}

// handler interprets the steps of one request.
type handler struct {
	session Session
	index   int   // of the request, so that no two derive the same value
	read    []any // the results of its reads
}

// do runs a step, and reports whether the handler goes on.
func (h *handler) do(step Step) bool {
	switch step.Op {
	case Get:
		h.get(step.Name)
	case ListNames:
		h.read = append(h.read, slices.Sorted(slices.Values(h.session.Names())))
	case ListValues:
		h.read = append(h.read, fmt.Sprint(h.session.Values()))
	case Set:
		h.session.Set(step.Name, step.Value)
	case Derive:
		h.session.Set(step.Name, `"`+h.hash()+`"`)
	case Default:
		h.assignDefault(step)
	case DeriveMember, DeleteMember:
		h.changeMember(step)
	case Delete:
		h.session.Delete(step.Name)
	case Clear:
		h.session.Clear()
	case Save:
		return h.session.Save()
	case Rotate:
		return h.session.Rotate()
	}
	return true
}

func (h *handler) get(name string) string {
	value := h.session.Get(name)
	h.read = append(h.read, value)
	return value
}

func (h *handler) hash() string {
	return fmt.Sprintf("r%d-%08x", h.index, crc32.ChecksumIEEE(fmt.Appendf(nil, "%q", h.read)))
}

func (h *handler) assignDefault(step Step) {
	old := h.get(step.Name)
	if editor, ok := h.session.(Editor); ok && strings.HasPrefix(old, "{") {
		editor.PutBack(step.Name, old)
	} else {
		h.session.Set(step.Name, cmp.Or(old, step.Value))
	}
}

func (h *handler) changeMember(step Step) {
	members := map[string]any{}
	old := h.get(step.Name)
	isObject := strings.HasPrefix(old, "{") && json.Unmarshal([]byte(old), &members) == nil
	switch {
	case step.Op == DeriveMember:
		members[step.Value] = h.hash()
	case isObject:
		delete(members, step.Value)
	default:
		return
	}
	object, _ := json.Marshal(members) // decoded JSON always encodes
	if editor, ok := h.session.(Editor); ok && isObject {
		editor.Edit(step.Name, string(object))
	} else {
		h.session.Set(step.Name, string(object))
	}
}
