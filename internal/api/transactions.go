package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"klatch/internal/document"
	"klatch/internal/http/problem"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/telemetry/redact"
	"klatch/proto"
	"klatch/store"
)

// documentRead is a document that a transaction depends on.
type documentRead struct {
	Document    string `json:"document"`
	IfMatch     string `json:"ifMatch"`
	IfNoneMatch string `json:"ifNoneMatch"`
}

// documentWrite is a document that a transaction writes or deletes. Exactly one of JSON, Base64 and Delete is set.
type documentWrite struct {
	documentRead
	JSON        json.RawMessage `json:"json"`
	Base64      *[]byte         `json:"base64"`
	ContentType string          `json:"contentType"`
	TTL         duration        `json:"ttl"`
	Delete      bool            `json:"delete"`
}

// maxTransactionBody returns the size limit of a transaction body, which is a multiple of the document size limit.
func (c Call) maxTransactionBody() int {
	return min(8*c.tenant.Sessions.Settings.MaxBytes, store.MaxValueBytes)
}

// transact updates several documents atomically.
func (c Call) transact() error {
	var body struct {
		Reads  []documentRead  `json:"reads"`
		Writes []documentWrite `json:"writes"`
	}
	if err := c.readLimitedJSON(&body, c.maxTransactionBody()); err != nil {
		return err
	}
	annotateList(c, "documents", body.Writes, func(w documentWrite) string { return redact.Name(w.Document) })
	changes := make([]document.Change, 0, len(body.Reads)+len(body.Writes))
	for _, write := range body.Writes {
		change, err := write.change()
		if err != nil {
			return problem.BadRequest("Document %.80q: %v.", write.Document, err)
		}
		changes = append(changes, change)
	}
	for _, read := range body.Reads {
		condition, err := read.condition()
		if err == nil && condition == (document.Condition{}) {
			err = errors.New("a read needs ifMatch or ifNoneMatch")
		}
		if err != nil {
			return problem.BadRequest("Document %.80q: %v.", read.Document, err)
		}
		changes = append(changes, document.Change{ID: read.Document, Condition: condition})
	}
	held := c.newReservation()
	defer held.Release()
	changed, unconfirmed, err := c.tenant.Documents.Transact(document.WithReservation(c.writeContext(), held), changes)
	if err != nil {
		return problem.OfDocument(err)
	}
	c.setUnconfirmed(unconfirmed)
	return c.writeTransactionResult(changed)
}

func (c Call) writeTransactionResult(changed []document.Written) error {
	type written struct {
		Document string `json:"document"`
		Version  string `json:"version"`
	}
	resp := make([]written, 0, len(changed))
	for _, d := range changed {
		if d.Version != 0 { // zero for a document that was only read
			resp = append(resp, written{d.ID, d.Version.String()})
		}
	}
	return c.writeJSON(http.StatusOK, map[string]any{"writes": resp})
}

func (d *documentRead) condition() (condition document.Condition, err error) {
	switch d.IfMatch {
	case "":
	case "*":
		condition.Exists = true
	default:
		condition.Version, err = proto.ParseVersion(strings.Trim(d.IfMatch, `"`)) // a quoted ETag is accepted too
		if err != nil || condition.Version == 0 {
			return condition, fmt.Errorf("ifMatch %.40q: send the version that you have read, or *", d.IfMatch)
		}
	}
	condition.Absent = d.IfNoneMatch == "*"
	if !condition.Absent && d.IfNoneMatch != "" {
		return condition, fmt.Errorf("ifNoneMatch %.40q: use *, "+
			"which allows the transaction only if there is no such document", d.IfNoneMatch)
	}
	return condition, nil
}

func (d *documentWrite) change() (document.Change, error) {
	condition, err := d.condition()
	change := document.Change{ID: d.Document, Condition: condition, Delete: d.Delete}
	if err != nil {
		return change, err
	}
	draft := document.Draft{}
	contents := 0
	if d.JSON != nil {
		contents++
		draft.Body = d.JSON
		draft.ContentType = cmp.Or(d.ContentType, "application/json")
	}
	if d.Base64 != nil {
		contents++
		draft.Body = *d.Base64
		draft.ContentType = cmp.Or(d.ContentType, "application/octet-stream")
	}
	if d.Delete {
		contents++
	} else {
		change.Draft = &draft
	}
	if contents != 1 {
		return change, errors.New("a write needs one of json, base64 and delete")
	}
	if d.TTL != duration(rules.Never) {
		draft.TTL = time.Duration(d.TTL)
	}
	return change, nil
}
