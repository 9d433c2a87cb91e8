package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/cli"
	"klatch/internal/node"
	"klatch/proto"
	"klatch/store"
)

// maxLargest is the number of largest records that klatch store stat lists.
const maxLargest = 10

func newStoreStat() *cobra.Command {
	target := cli.StoreTarget{Schema: schema()}
	cmd := &cobra.Command{
		Use:   "stat",
		Short: "Count the records and bytes in the store, by tenant and kind",
		Long: `Count the records and bytes in the store, by tenant and kind, and list the largest records. Nodes can
keep running.

Sizes cover keys and values, without the store's overhead.`,
		Example: `  klatch store stat
  klatch store stat -o json`,
		Args: cli.NoArguments,
	}
	return target.Command(cmd, func(ctx context.Context, _ []string) error {
		stat := storeStat{At: time.Now().UTC().Truncate(time.Second)}
		config, err := target.Config(ctx)
		if err != nil {
			return err
		}
		opened, err := node.OpenExistingStore(ctx, config, zap.NewNop())
		if err != nil {
			return err
		}
		err = store.Scan(ctx, opened, stat.add)
		if err := errors.Join(err, opened.Close()); err != nil {
			return err
		}
		return target.Print(stat, stat.table)
	})
}

// storeStat is the result of klatch store stat.
type storeStat struct {
	At      time.Time    `json:"at"`
	Groups  []groupStat  `json:"groups"`
	Largest []recordStat `json:"largest"`
}

// groupStat counts the records of one kind and tenant.
type groupStat struct {
	Tenant  string `json:"tenant"`
	Kind    string `json:"kind"`
	Records int    `json:"records"`
	Bytes   int    `json:"bytes"` // keys and values
}

type recordStat struct {
	Key   string `json:"key"`
	Bytes int    `json:"bytes"`
}

// add counts one record.
func (s *storeStat) add(key proto.Key, value []byte, _ time.Time) error {
	wire := key.Wire()
	bytes := len(wire) + len(value)
	g := s.group(key.Tenant, key.Kind.String())
	g.Records++
	g.Bytes += bytes
	if len(s.Largest) < maxLargest || bytes > s.Largest[maxLargest-1].Bytes {
		i, _ := slices.BinarySearchFunc(s.Largest, bytes, func(r recordStat, bytes int) int {
			return cmp.Compare(bytes, r.Bytes)
		})
		s.Largest = slices.Insert(s.Largest, i, recordStat{wire, bytes})
		s.Largest = s.Largest[:min(len(s.Largest), maxLargest)]
	}
	return nil
}

// group returns the counters for a tenant and kind, inserting them in sorted order if missing.
func (s *storeStat) group(tenant, kind string) *groupStat {
	i, found := slices.BinarySearchFunc(s.Groups, groupStat{Tenant: tenant, Kind: kind}, func(a, b groupStat) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Kind, b.Kind))
	})
	if !found {
		s.Groups = slices.Insert(s.Groups, i, groupStat{Tenant: tenant, Kind: kind})
	}
	return &s.Groups[i]
}

// total returns the sum of all groups.
func (s *storeStat) total() groupStat {
	all := groupStat{Tenant: "all", Kind: "-"}
	for _, g := range s.Groups {
		all.Records += g.Records
		all.Bytes += g.Bytes
	}
	return all
}

func (s *storeStat) table(w io.Writer) {
	fmt.Fprintln(w, "TENANT\tKIND\tRECORDS\tBYTES")
	for _, g := range append(s.Groups, s.total()) {
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\n", g.Tenant, g.Kind, g.Records, g.Bytes)
	}
	fmt.Fprintln(w, "Each kind includes its deleted and expired records, which klatch status counts as internal.")
	fmt.Fprintln(w, "\nLARGEST RECORDS\tBYTES")
	for _, r := range s.Largest {
		fmt.Fprintf(w, "%s\t%d\n", r.Key, r.Bytes)
	}
}
