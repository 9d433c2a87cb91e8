package proto

import "unique"

// Name is a string that many records have in common, and of which memory holds one copy. The zero value is empty.
type Name struct{ handle unique.Handle[string] }

// NameOf returns the Name of s.
func NameOf(s string) Name {
	if s == "" {
		return Name{}
	}
	return Name{unique.Make(s)}
}

func (n Name) String() string {
	if n == (Name{}) {
		return ""
	}
	return n.handle.Value()
}

func (c *Codec) name(n *Name) {
	s := n.String()
	c.String(&s)
	if c.decoding {
		*n = NameOf(s)
	}
}
