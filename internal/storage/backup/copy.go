package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"klatch/internal/storage/encryption"
	"klatch/internal/storage/keyregistry"
	"klatch/internal/sys/clock"
	"klatch/store"
)

// Copier copies all records from one store to another, preserving versions and expiry times. Both stores must implement
// [store.Snapshotter]. From, To, Read and Say are required.
type Copier struct {
	From, To store.Store
	Read     func()            // called for each record read
	Say      func(text string) // reports progress to the operator

	// Keys authenticate the records before they are copied. Without keys, encrypted records are copied unchecked.
	Keys encryption.Keys
	// SkipCorrupt skips records that fail authentication instead of failing the copy.
	SkipCorrupt bool

	from, to  *target
	unchecked bool // an encrypted record was copied without keys
}

// Copy copies the records while From is live, repeating until a pass finds few changes. No node uses To until Finish
// completes. A failed Copy can be retried; it transfers only the differences.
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

// Finish copies the records and cuts the nodes over to the new store. After an online copy, it signals the nodes to
// leave From, waits for them, and fences off all further writes, including those of paused nodes. It then copies the
// remaining changes and compares the stores. Finally it gives To a new ID, with which the nodes become ready. If Finish
// fails before that step, From can be used again.
func (c *Copier) Finish(ctx context.Context) error {
	if err := c.Copy(ctx); err != nil {
		return err
	}
	id := c.from.id
	err := c.move(ctx)
	if err == nil {
		// From stays closed after an error here: the new ID may have been written, and then nodes use To.
		if err = c.to.mark(ctx, copied); err != nil {
			err = fmt.Errorf("%w: if no node becomes ready with the new store, run this command again", err)
		}
		return err
	}
	if Moved(id) { // an earlier call was interrupted
		return fmt.Errorf("%w: nodes cannot use the old store until this command has succeeded", err)
	}
	if failed := c.from.setID(ctx, id); failed != nil {
		err = errors.Join(err, fmt.Errorf("nodes cannot use the old store until this command has succeeded: %w",
			failed))
	}
	return err
}

// move closes From to writes and brings To up to date.
func (c *Copier) move(ctx context.Context) error {
	if !Moved(c.from.id) {
		if err := c.from.mark(ctx, leaving); err != nil {
			return err
		}
	}
	if err := c.awaitNodes(ctx); err != nil {
		return err
	}
	if err := c.from.mark(ctx, moved); err != nil {
		return err
	}
	for changed := 1; changed > 0; {
		var err error
		if changed, err = c.pass(ctx); err != nil {
			return err
		}
	}
	return retry(ctx, func() error { return keyregistry.CopyInUse(c.to.pinned(ctx), c.From, c.To) })
}

// begin checks that the copy is possible, and marks To as incomplete.
func (c *Copier) begin(ctx context.Context) (err error) {
	if c.from, err = newTarget(ctx, c.From); err != nil {
		return err
	}
	c.to, err = newTarget(ctx, c.To)
	switch {
	case err != nil:
		return err
	case c.from.id == "":
		return errors.New("no node has ever used the source store")
	case c.from.id == c.to.id:
		return errors.New("the source and target are the same store, or one is a file copy of the other")
	case Restoring(c.from.id):
		return errors.New("the source store is incomplete: a backup or another store is being copied into it")
	case Moved(c.from.id) && Moved(c.to.id):
		return errors.New("the records of both stores were moved to another store: " +
			"copy from the store that the nodes use")
	}
	for _, s := range []store.Store{c.From, c.To} {
		if _, ok := s.(store.Snapshotter); !ok {
			return store.Snapshot(ctx, s, nil) // returns the explanatory error before To is marked
		}
	}
	if Moved(c.to.id) {
		return c.to.mark(ctx, restoring)
	}
	if err = c.to.claimEmpty(ctx); errors.Is(err, ErrInUse) && Moved(c.from.id) {
		err = fmt.Errorf("%w, and the nodes have left the source store: the move has finished, so start all "+
			"nodes with --store set to the new store", err)
	} else if errors.Is(err, ErrInUse) {
		err = fmt.Errorf("%w: copy into an empty store, or replace its records with klatch store backup and "+
			"klatch store restore --replace", err)
	}
	return err
}

// pass synchronizes To with From, and returns the number of records that differed.
func (c *Copier) pass(ctx context.Context) (changed int, err error) {
	var records int
	var skipped error
	var corrupt corruption
	err = retry(ctx, func() error {
		w := newWriters(c.to.pinned(ctx))
		changed, corrupt = 0, corruption{}
		records, err = Compare(ctx, c.From, c.To, c.Read, func(d Difference) error {
			if err := c.authenticate(d); errors.Is(err, store.ErrCorrupt) {
				if corrupt.add(d.Key); d.Kind == Missing {
					return nil
				}
				d.Kind = Extra // delete any older version
			} else if err != nil {
				return fmt.Errorf("%s: %w", d.Key, err)
			}
			if !d.Expiring { // otherwise a store with constant expirations would never converge
				changed++
			}
			return w.run(func(ctx context.Context) error {
				if d.Kind == Extra {
					return remove(ctx, c.To, d.Key, store.Any)
				}
				return put(ctx, c.To, d.from, store.Any)
			})
		})
		skipped, err = split(err)
		return errors.Join(err, w.wait())
	})
	if err != nil {
		return changed, err
	}
	if corrupt.records > 0 && !c.SkipCorrupt {
		return changed, fmt.Errorf("%w: klatch store check lists them; add --skip-corrupt to skip them",
			corrupt.err())
	}
	c.Say(fmt.Sprintf("%d records, %d copied in this pass", records, changed))
	if skipped = errors.Join(skipped, corrupt.err()); skipped != nil {
		c.Say(fmt.Sprintf("%v: skipping them", skipped))
	}
	return changed, nil
}

// authenticate checks the record that a difference would copy.
func (c *Copier) authenticate(d Difference) error {
	if d.Kind == Extra {
		return nil
	}
	if c.Keys == nil {
		if !c.unchecked && encryption.Encrypted(d.from.value) {
			c.unchecked = true
			c.Say("warning: encrypted records are copied without authentication, because --store-key-file is not set")
		}
		return nil
	}
	_, err := c.Keys.Decrypt(d.Key, d.from.value)
	return err
}

// awaitNodes waits until no node uses From. Every node that may write keeps a liveness record there, and deletes it
// after its last write.
func (c *Copier) awaitNodes(ctx context.Context) error {
	for said := ""; ; {
		names, err := liveNodes(ctx, c.From)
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
