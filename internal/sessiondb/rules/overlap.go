package rules

import (
	"errors"
	"iter"
	"maps"

	"klatch/internal/sessiondb/races"
	"klatch/proto"
)

// This file describes a save for the list of conflicts. It decides nothing.

// Written yields the names of the attributes that the save writes.
func (v Verdict) Written() iter.Seq[string] { return maps.Keys(v.edit.changes) }

// Missed returns what the request has overlapped. Its save has ended with result and left the session at version
// current, or has failed with err.
func (req *Proposal) Missed(result Result, current proto.Version, err error) races.Overlap {
	if req.View.IsNew() {
		return races.Overlap{}
	}
	snapshot, _ := req.snapshot()
	missed := races.Overlap{Session: req.View.ID, After: snapshot.Version, Until: current}
	if conflict, ok := errors.AsType[*ConflictError](err); ok {
		missed.Until = conflict.Current
	} else if err == nil && result.Outcome == Overwritten {
		missed.Until-- // that version is the request's own
	}
	return missed
}
