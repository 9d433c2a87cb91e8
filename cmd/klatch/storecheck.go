package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/node"
	"klatch/internal/storage/backup"
	"klatch/internal/storage/encryption"
	"klatch/proto"
	"klatch/store"
)

func newStoreCheck() *cobra.Command {
	var stores twoStores
	var out printer
	cmd := &cobra.Command{
		Use:   "check [FROM TO]",
		Short: "Check the store for corruption, or compare two stores",
		Long: `Read all records and list the corrupt ones. The command finds the store as klatch serve does: by --store,
KLATCH_STORE or --config. For SQLite, run it on the machine with the file. Nodes can keep running. Users with corrupt
sessions get new ones; restore a backup if you need the old data.

With two URLs, compare two stores and list the records that are missing or differ. Concurrent writes can show
up as differences.

The exit status is 1 if a record is corrupt or differs.`,
		Example: `  klatch store check
  klatch store check --store sqlite:/var/lib/klatch/klatch.db -o json
  klatch store check sqlite:/var/lib/klatch/klatch.db postgres://klatch@db1/klatch`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return usagef("name two stores to compare them, or one with --store to check for corruption")
			}
			return arguments(0, 2)(cmd, args)
		},
	}
	stores.addFlags(cmd)
	return out.command(cmd, func(_ context.Context, args []string) error {
		if len(args) == 2 {
			compared, err := stores.compare(cmd, args)
			if err != nil {
				return err
			}
			if err := out.print(compared, compared.table); err != nil || len(compared.Differences) == 0 {
				return err
			}
			return errors.New("the stores differ")
		}
		checked, err := checkStore(cmd)
		if err != nil {
			return err
		}
		if err := out.print(checked, checked.table); err != nil || len(checked.Corrupt) == 0 {
			return err
		}
		return errors.New("the store is corrupt: check its disk, and restore a backup if you need what is listed")
	})
}

// checkedStore is the result of klatch store check with one store.
type checkedStore struct {
	Records  int           `json:"records"` // number of records read
	Corrupt  []corruptPart `json:"damaged"`
	Warnings []string      `json:"warnings,omitempty"`
}

type corruptPart struct {
	Key   string `json:"key,omitempty"` // tenant/kind/id; empty if the corruption is outside any record
	Fault string `json:"fault"`
}

func checkStore(cmd *cobra.Command) (checkedStore, error) {
	checked := checkedStore{Corrupt: []corruptPart{}}
	config, err := readConfig(cmd)
	if err != nil {
		return checked, err
	}
	connector, err := store.Parse(config.Store)
	if err != nil {
		return checked, usageError{err}
	}
	keys, err := config.StoreKeys()
	if err != nil {
		return checked, err
	}
	var missing error // a missing encryption key is not corruption
	visit := func(key proto.Key, value []byte, corruption error) {
		if errors.Is(corruption, store.ErrSetAside) {
			checked.Warnings = append(checked.Warnings, corruption.Error())
			return
		}
		wire := ""
		if key != (proto.Key{}) {
			checked.Records++
			wire = key.Wire()
		}
		if corruption == nil {
			value, corruption = keys.Decrypt(key, value)
		}
		if errors.Is(corruption, encryption.ErrNoKey) {
			missing = fmt.Errorf("%s: %w", key, corruption)
			return
		}
		if corruption == nil {
			_, corruption = proto.Decode(key, value)
		}
		if corruption != nil {
			checked.Corrupt = append(checked.Corrupt, corruptPart{wire, corruption.Error()})
		}
	}
	if checker, ok := connector.(store.Checker); ok {
		err := checker.Check(cmd.Context(), visit)
		return checked, errors.Join(err, missing)
	}
	opened, err := node.OpenExistingStore(cmd.Context(), config, zap.NewNop())
	if err != nil {
		return checked, err
	}
	err = store.Snapshot(cmd.Context(), opened, func(key proto.Key, value []byte, _ time.Time) error {
		visit(key, value, nil)
		return nil
	})
	return checked, errors.Join(err, missing, opened.Close())
}

func (c checkedStore) table(w io.Writer) {
	if len(c.Corrupt) > 0 {
		fmt.Fprintln(w, "KEY\tFAULT")
	}
	for _, part := range c.Corrupt {
		fmt.Fprintf(w, "%s\t%s\n", cmp.Or(part.Key, "-"), part.Fault)
	}
	for _, warning := range c.Warnings {
		fmt.Fprintln(w, "warning:", warning)
	}
	fmt.Fprintf(w, "%d records read, %d faults\n", c.Records, len(c.Corrupt))
}

// comparedStores is the result of klatch store check with two stores.
type comparedStores struct {
	Records     int              `json:"records"` // number of records in the first store
	Differences []differentParts `json:"differences"`
}

type differentParts struct {
	Key  string                `json:"key"`
	Kind backup.DifferenceKind `json:"difference"`
}

func (t *twoStores) compare(cmd *cobra.Command, urls []string) (c comparedStores, err error) {
	from, to, err := t.open(cmd, urls, node.OpenExistingStore)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, from.Close(), to.Close()) }()
	c.Differences = []differentParts{}
	read := newProgress(cmd.ErrOrStderr(), "records read", 1)
	c.Records, err = backup.Compare(cmd.Context(), from, to, read.step, func(d backup.Difference) error {
		if !d.Expiring {
			c.Differences = append(c.Differences, differentParts{d.Key.Wire(), d.Kind})
		}
		return nil
	})
	return c, err
}

func (c comparedStores) table(w io.Writer) {
	if len(c.Differences) > 0 {
		fmt.Fprintln(w, "KEY\tIN TO")
	}
	for _, d := range c.Differences {
		fmt.Fprintf(w, "%s\t%s\n", d.Key, d.Kind)
	}
	fmt.Fprintf(w, "%d records compared, %d differ\n", c.Records, len(c.Differences))
}
