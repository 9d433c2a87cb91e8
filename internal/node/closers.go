package node

import (
	"context"
	"errors"
	"slices"
)

// closers is a stack of shutdown steps. Each component pushes its step once it has started, so a failed start undoes
// exactly what it has done. It is not safe for concurrent use.
type closers []func(context.Context) error

func (c *closers) push(step func(context.Context) error) { *c = append(*c, step) }

func (c *closers) pushCloser(step func() error) {
	c.push(func(context.Context) error { return step() })
}

func (c *closers) pushFunc(step func()) {
	c.push(func(context.Context) error {
		step()
		return nil
	})
}

// close runs the steps in reverse order and empties the stack. It continues past failed steps.
func (c *closers) close(ctx context.Context) error {
	var errs []error
	for _, step := range slices.Backward(*c) {
		errs = append(errs, step(ctx))
	}
	*c = nil
	return errors.Join(errs...)
}
