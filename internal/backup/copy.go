package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"klatch/internal/clock"
	"klatch/internal/encryption"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
)

const (
	// maxFailing is how long a store may fail before a copy gives up. The nodes of a store that holds its data in them may start again
	// in this time.
	maxFailing = time.Minute
	retryEvery = 500 * time.Millisecond
)

// Copier copies all records of one store into another one, with their versions and deadlines. Both stores must be a
// [store.Snapshotter]. All fields are required.
type Copier struct {
	From, To store.Store
	Now      func() time.Time
	Read     func()            // called for each record that is read
	Say      func(text string) // called with each step, for the operator
}

// Copy copies the records while nodes use From. It repeats until few records change during a pass. No node uses To until Finish has
// ended. If Copy fails, call it again: it copies only what differs.
func (c *Copier) Copy(ctx context.Context) error {
	if err := c.begin(ctx); err != nil {
		return err
	}
	for before := math.MaxInt; ; {
		changed, err := c.pass(ctx)
		if err != nil || changed > before/2 || changed == 0 {
			return err
		}
		before = changed
	}
}

// Finish copies the records, and makes the nodes change from one store to the other. First it copies them while nodes use From. Then
// it marks From, and waits until no node uses it. It copies what has changed until then, and compares the stores. Last it gives To a
// new id, with which nodes become ready. If Finish fails, From can be used again.
func (c *Copier) Finish(ctx context.Context) (err error) {
	if err := c.Copy(ctx); err != nil {
		return err
	}
	id, err := readID(ctx, c.From)
	if err != nil {
		return err
	}
	if !Moved(id) { // else an earlier call was interrupted
		defer func() {
			if err != nil {
				err = errors.Join(err, c.reopen(context.WithoutCancel(ctx), id))
			}
		}()
		if err := setID(ctx, c.From, moved+rand.Text()); err != nil {
			return err
		}
	}
	for changed := 1; changed > 0; {
		if err := c.awaitNodes(ctx); err != nil {
			return err
		}
		if changed, err = c.pass(ctx); err != nil {
			return err
		}
	}
	if err := c.patiently(ctx, func() error { return encryption.CopyInUse(ctx, c.From, c.To) }); err != nil {
		return err
	}
	return setID(ctx, c.To, rand.Text())
}

// reopen lets nodes use From again.
func (c *Copier) reopen(ctx context.Context, id string) error {
	if err := c.patiently(ctx, func() error { return setID(ctx, c.From, id) }); err != nil {
		return fmt.Errorf("nodes cannot use the old store until this command has succeeded: %w", err)
	}
	return nil
}

// begin makes sure that the stores can be copied, and marks To as incomplete.
func (c *Copier) begin(ctx context.Context) error {
	from, err := readID(ctx, c.From)
	if err != nil {
		return err
	}
	to, err := readID(ctx, c.To)
	switch {
	case err != nil:
		return err
	case from == "":
		return errors.New("no node has ever used the store to copy from")
	case from == to:
		return errors.New("both stores are the same one, or one is a copy of the file of the other")
	case Restoring(from):
		return errors.New("the store to copy from is incomplete: a backup or another store is being copied into it")
	}
	return claim(ctx, c.To, func(id string) bool { return Restoring(id) || Moved(id) })
}

// pass makes To equal to From, and returns how many records were different.
func (c *Copier) pass(ctx context.Context) (changed int, err error) {
	var records int
	var damage error
	err = c.patiently(ctx, func() error {
		w := newWriters(ctx)
		changed = 0
		records, err = Compare(ctx, c.From, c.To, c.Read, func(d Difference) error {
			if !d.Expiring { // else a store in which records expire all the time would never count as copied
				changed++
			}
			return w.run(func(ctx context.Context) error { return d.remove(ctx, c.To, c.Now()) })
		})
		damage, err = split(err)
		return errors.Join(err, w.wait())
	})
	if err != nil {
		return changed, err
	}
	c.Say(fmt.Sprintf("%d records, %d of them copied now", records, changed))
	if damage != nil {
		c.Say(fmt.Sprintf("%v: they are not copied", damage))
	}
	return changed, nil
}

// remove makes the record of the second store equal to the one of the first store.
func (d Difference) remove(ctx context.Context, to store.Store, now time.Time) error {
	if d.Kind != Extra {
		return put(ctx, to, d.from, store.Any, now)
	}
	if err := to.Delete(ctx, d.Key, store.Any); !errors.Is(err, store.ErrNotFound) {
		return err
	}
	return nil
}

// awaitNodes waits until no node uses From. Each node that may write has a record there, and deletes it after its last write.
func (c *Copier) awaitNodes(ctx context.Context) error {
	for said := ""; ; {
		var names []string
		err := c.patiently(ctx, func() error {
			names = nil
			return store.List(ctx, c.From, proto.Key{Tenant: session.DefaultTenant, Kind: proto.KindNode}, func(key proto.Key, _ store.Record) error {
				if !strings.HasPrefix(key.ID, "#") {
					names = append(names, key.ID)
				}
				return nil
			})
		})
		if err != nil || len(names) == 0 {
			return err
		}
		slices.Sort(names)
		if text := strings.Join(names, ", "); text != said {
			c.Say("waiting until these nodes no longer use the old store: " + text)
			said = text
		}
		if err := clock.Sleep(ctx, retryEvery); err != nil {
			return err
		}
	}
}

// patiently repeats a step while a store does not answer, for up to maxFailing.
func (c *Copier) patiently(ctx context.Context, step func() error) error {
	for began := c.Now(); ; {
		err := step()
		temporary := errors.Is(err, store.ErrUnavailable) || errors.Is(err, store.ErrAmbiguous)
		if !temporary || c.Now().Sub(began) > maxFailing || clock.Sleep(ctx, retryEvery) != nil {
			return err
		}
	}
}
