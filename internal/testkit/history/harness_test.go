package history_test

import (
	"errors"
	"testing"
	"time"

	"klatch/internal/testkit/history"
	"klatch/proto"
)

// change is an option that modifies a test operation.
type change func(*history.Operation)

// operation returns a successful operation of client c on key k. start and end are in milliseconds.
func operation(kind history.Kind, start, end int, changes ...change) history.Operation {
	o := history.Operation{
		Client: "c", Node: "n1", Key: "k", Kind: kind, Outcome: history.OK,
		Start: time.Duration(start) * time.Millisecond, End: time.Duration(end) * time.Millisecond,
	}
	for _, change := range changes {
		change(&o)
	}
	return o
}

func create(start, end int, changes ...change) history.Operation {
	return operation(history.Create, start, end, changes...)
}

func write(start, end int, changes ...change) history.Operation {
	return operation(history.Write, start, end, changes...)
}

func cas(expect proto.Version, start, end int, changes ...change) history.Operation {
	o := operation(history.CAS, start, end, changes...)
	o.Expect = expect
	return o
}

func remove(start, end int, changes ...change) history.Operation {
	return operation(history.Delete, start, end, changes...)
}

func take(name string, start, end int, changes ...change) history.Operation {
	return operation(history.Take, start, end, append(changes, turn(name))...)
}

func free(name string, start, end int, changes ...change) history.Operation {
	return operation(history.Free, start, end, append(changes, turn(name))...)
}

func read(level string, start, end int, changes ...change) history.Operation {
	o := operation(history.Read, start, end, changes...)
	o.Level = level
	return o
}

// rev sets a version and its value.
func rev(version proto.Version) change {
	return func(o *history.Operation) { o.Version, o.Value = version, "value "+version.String() }
}

// value sets a value but no version, for an unacknowledged write.
func value(of proto.Version) change {
	return func(o *history.Operation) { o.Value = "value " + of.String() }
}

func version(v proto.Version) change { return func(o *history.Operation) { o.Version = v } }

func token(v proto.Version) change { return func(o *history.Operation) { o.Token = v } }

func turn(name string) change { return func(o *history.Operation) { o.Turn = name } }

func lease(token proto.Version) change { return func(o *history.Operation) { o.Lease = token } }

func by(client string) change { return func(o *history.Operation) { o.Client = client } }

func at(node string) change { return func(o *history.Operation) { o.Node = node } }

func on(key string) change { return func(o *history.Operation) { o.Key = key } }

func adds(element string) change { return func(o *history.Operation) { o.Element = element } }

func counts(delta int64) change { return func(o *history.Operation) { o.Delta = delta } }

func outcome(outcome history.Outcome) change {
	return func(o *history.Operation) { o.Outcome = outcome }
}

func ends(o *history.Operation) { o.Ends = true }

func unconfirmed(nodes ...string) change {
	return func(o *history.Operation) { o.Unconfirmed = nodes }
}

var (
	unknown  = outcome(history.Unknown)
	failed   = outcome(history.Failed)
	absent   = outcome(history.Absent)
	conflict = outcome(history.Conflict)
)

// example is a history with the checker's expected verdict.
type example struct {
	name     string
	checker  history.Checker
	broken   bool
	history  history.History
	evidence []int // IDs of the operations that a violation must cite
}

func try(t *testing.T, examples []example) {
	t.Helper()
	for _, example := range examples {
		t.Run(example.name, func(t *testing.T) {
			for i := range example.history {
				example.history[i].ID = i
			}
			err := history.Check(example.history, example.checker)
			if got := errors.Is(err, history.ErrViolated); got != example.broken {
				t.Fatalf("found broken: %v, want %v: %v", got, example.broken, err)
			}
			if !example.broken {
				return
			}
			named := map[int]bool{}
			for _, violation := range err.(history.Violations) {
				for _, o := range violation.Operations {
					named[o.ID] = true
				}
			}
			for _, id := range example.evidence {
				if !named[id] {
					t.Errorf("operation %d is not named in: %v", id, err)
				}
			}
		})
	}
}
