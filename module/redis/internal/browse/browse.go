// Package browse lists, reads and deletes Redis keys for the API and the console. Its types are the API's JSON.
//
// Names may contain cookies, so nothing that this package returns contains the part of a name that package redact
// masks: neither items, nor their IDs, nor cursors, nor errors. Revealed values are the exception, and are verbatim.
//
// Invalid input results in pager.ErrInvalidPaging or [ErrInvalidFilter], and an unknown item in store.ErrNotFound.
package browse

import (
	"errors"
	"unicode/utf8"

	"klatch/internal/secret"
)

// ErrInvalidFilter means that a field of a [KeyFilter] is out of range.
var ErrInvalidFilter = errors.New("invalid filter")

// Browser is safe for concurrent use. All fields are required.
type Browser struct {
	// Secrets returns the cluster's secrets, primary first.
	Secrets func() []secret.Secret
}

// Value is a revealed part of a key.
type Value struct {
	Name   string `json:"name,omitempty"`
	Text   string `json:"text,omitempty"`
	Base64 []byte `json:"base64,omitempty"` // replaces Text if that would not be UTF-8
}

func newValue(name string, data []byte) Value {
	if utf8.Valid(data) {
		return Value{Name: name, Text: string(data)}
	}
	return Value{Name: name, Base64: data}
}

// Data returns the value's bytes.
func (v Value) Data() []byte { return append([]byte(v.Text), v.Base64...) }
