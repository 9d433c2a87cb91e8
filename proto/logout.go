package proto

// Logout announces a logout that the store has acknowledged, so that any node can repeat it if the store loses it. What
// it ends depends on the kind of Key:
//
//   - [KindSession]: the session, as long as it has the nonce of which Login is a hash. Every change of the session's
//     user draws a new nonce.
//   - [KindUser]: the user's sessions in Application that logged in by the time At, under an epoch up to Login.
//   - [KindEpoch]: the tenant's sessions from before the epoch At.
type Logout struct {
	Key         Key
	Login       uint64
	At          Version
	Application string // empty for all applications
}

// Urgent implements [Notification]. A logout is sent together with the invalidation that its request waits for.
func (Logout) Urgent() bool { return false }

func (Logout) kind() (number, fields int) { return 11, 4 }

func (l Logout) wire(c *Codec) Notification {
	c.key(&l.Key)
	c.Uint(&l.Login)
	c.Version(&l.At)
	c.String(&l.Application)
	return result[Notification](c, l)
}
