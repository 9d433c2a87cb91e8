// Package opaque lets a public type hold an internal value that this module can reach and its users cannot. The type
// embeds a [Ref] under an unexported name, and so needs no exported field, accessor or constructor:
//
//	type Node struct{ nodeRef }
//	type nodeRef = opaque.Ref[*node.Node]
package opaque

// Ref holds a T.
type Ref[T any] struct{ value T }

func (r *Ref[T]) ref() *Ref[T] { return r }

// Holder is a pointer to a struct that embeds a Ref.
type Holder[T any] interface{ ref() *Ref[T] }

// Get returns the value that h holds.
func Get[T any](h Holder[T]) T { return h.ref().value }

// Set sets the value that h holds. Call it before h is shared.
func Set[T any](h Holder[T], value T) { h.ref().value = value }
