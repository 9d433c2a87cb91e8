package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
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
	var out cli.Printer
	var since string
	cmd := &cobra.Command{
		Use:   "stat",
		Short: "Count the records and bytes in the store, by tenant and kind",
		Long: `Count the records and bytes in the store, by tenant and kind, and list the largest records. Nodes can
keep running. The command finds the store as klatch serve does: by --store, KLATCH_STORE or --config.

To track growth, save a report and pass it to --since later. Sizes cover keys and values, without the store's
overhead.`,
		Example: `  klatch store stat
  klatch store stat -o json > monday.json
  klatch store stat --since monday.json`,
		Args: cli.NoArguments,
	}
	cli.AddStoreFlags(cmd)
	cmd.Flags().StringVar(&since, "since", "", "`file` with an earlier report in JSON, to show the growth since then")
	return out.Command(cmd, func(ctx context.Context, _ []string) error {
		stat := storeStat{At: time.Now().UTC().Truncate(time.Second)}
		var before storeStat
		if since != "" {
			text, err := os.ReadFile(since)
			if err != nil {
				return err
			}
			if err := json.Unmarshal(text, &before); err != nil || before.At.IsZero() {
				return fmt.Errorf("%s is not a report of klatch store stat -o json", since)
			}
		}
		config, err := cli.ReadConfig(cmd, schema())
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
		return out.Print(stat, func(w io.Writer) { stat.table(w, &before) })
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

// table prints the report. If before is an earlier report, it includes the growth since then.
func (s *storeStat) table(w io.Writer, before *storeStat) {
	growth := !before.At.IsZero()
	row := func(g, old groupStat) {
		fmt.Fprintf(w, "\n%s\t%s\t%d\t%d", g.Tenant, g.Kind, g.Records, g.Bytes)
		if growth {
			fmt.Fprintf(w, "\t%+d\t%+d", g.Records-old.Records, g.Bytes-old.Bytes)
		}
	}
	fmt.Fprint(w, "TENANT\tKIND\tRECORDS\tBYTES")
	if growth {
		fmt.Fprintf(w, "\tRECORDS SINCE %s\tBYTES SINCE THEN", before.At.Local().Format("2 Jan 15:04"))
	}
	for _, old := range before.Groups {
		s.group(old.Tenant, old.Kind) // list it even if it is now empty
	}
	for _, g := range s.Groups {
		row(g, *before.group(g.Tenant, g.Kind))
	}
	row(s.total(), before.total())
	fmt.Fprintln(w, "\n\nLARGEST RECORDS\tBYTES")
	for _, r := range s.Largest {
		fmt.Fprintf(w, "%s\t%d\n", r.Key, r.Bytes)
	}
}
