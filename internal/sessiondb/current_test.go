package sessiondb

// start replaces the request's session with a new one created from draft.
func (c *Current) start(draft Draft) (*Session, error) {
	if c.manager == nil {
		return nil, ErrNoMiddleware
	}
	s, err := c.begin(draft)
	if err != nil {
		return nil, err
	}
	return s, c.beforeResponse(func() {
		c.end()
		c.session = s
	})
}
