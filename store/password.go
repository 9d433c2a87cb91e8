package store

// Password returns the database password, which may change at any time. A driver asks for it whenever it logs in, and
// may do so concurrently. A nil Password is empty.
type Password func() string

// FixedPassword returns a Password that never changes.
func FixedPassword(text string) Password { return func() string { return text } }

// Current returns the password to log in with now.
func (p Password) Current() string {
	if p == nil {
		return ""
	}
	return p()
}
