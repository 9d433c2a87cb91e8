package budget

// share is the charge for a buffer that has several holders.
type share struct {
	first   *byte
	account string
	bytes   int64
	holders int
}

// Shares is a reservation for buffers that others may hold too, such as a message to many subscribers. Each buffer is
// charged once, until its last holder releases it. The zero value holds nothing. It is not safe for concurrent use.
type Shares struct {
	from *Budget
	all  []*share
}

// Add reserves buffer, and reports whether it could. It does not wait. b may be nil, but must be the same in all calls.
func (s *Shares) Add(b *Budget, account string, buffer []byte) bool {
	if b == nil || len(buffer) == 0 {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	held := b.shared[&buffer[0]]
	if held == nil {
		held = &share{first: &buffer[0], account: account, bytes: int64(len(buffer))}
		if !b.take(account, held.bytes) {
			return false
		}
		b.shared[held.first] = held
	}
	held.holders++
	s.from = b
	s.all = append(s.all, held)
	return true
}

// Release gives up all buffers of s.
func (s *Shares) Release() {
	if len(s.all) == 0 {
		return
	}
	s.from.mu.Lock()
	defer s.from.mu.Unlock()
	for _, held := range s.all {
		held.holders--
		if held.holders == 0 {
			delete(s.from.shared, held.first)
			s.from.release(held.account, held.bytes)
		}
	}
	s.all = nil
}
