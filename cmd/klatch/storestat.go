package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/zap"

	"klatch/internal/node"
	"klatch/proto"
	"klatch/store"
)

// maxLargest is the number of largest records that klatch store stat lists.
const maxLargest = 10

func newStoreStat() *cobra.Command {
	var measured oneStore
	var out printer
	var since string
	cmd := &cobra.Command{
		Use:   "stat",
		Short: "Count the records and bytes in the store, by tenant and kind",
		Long: `Count the records and bytes in the store, by tenant and kind, and list the largest records. ` +
			`Nodes can keep
running. The command finds the store as klatch serve does: by --store, KLATCH_STORE or --config.

To track growth, save a report and pass it to --since later. ` +
			`Sizes cover keys and values, without the store's overhead.`,
		Example: "  klatch store stat\n  klatch store stat -o json > monday.json\n  klatch store stat --since " +
			"monday.json",
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			stat := storeStat{At: time.Now().UTC().Truncate(time.Second)}
			if since != "" {
				if stat.before, err = readStat(since); err != nil {
					return err
				}
			}
			config, err := measured.config(cmd.Flags())
			if err != nil {
				return err
			}
			opened, err := node.OpenExistingStore(cmd.Context(), config, zap.NewNop())
			if err != nil {
				return err
			}
			err = store.Snapshot(cmd.Context(), opened, stat.add)
			if err := errors.Join(err, opened.Close()); err != nil {
				return err
			}
			return out.printValue(&stat, stat.table)
		},
	}
	measured.addFlags(cmd.Flags())
	out.addFlag(cmd)
	cmd.Flags().StringVar(&since, "since", "", "`file` with an earlier report in JSON, to show the growth since then")
	return cmd
}

// storeStat is the result of klatch store stat.
type storeStat struct {
	At      time.Time    `json:"at"`
	Groups  []groupStat  `json:"groups"`
	Largest []recordStat `json:"largest"`

	before *storeStat // baseline for growth; may be nil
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

func readStat(path string) (*storeStat, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var stat storeStat
	if err := json.Unmarshal(text, &stat); err != nil || stat.At.IsZero() {
		return nil, fmt.Errorf("%s is not a report of klatch store stat -o json", path)
	}
	return &stat, nil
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

func (s *storeStat) table(w io.Writer) error {
	title := "TENANT\tKIND\tRECORDS\tBYTES"
	if s.before != nil {
		title += fmt.Sprintf("\tRECORDS SINCE %s\tBYTES SINCE THEN", s.before.At.Local().Format("2 Jan 15:04"))
		for _, old := range s.before.Groups {
			s.group(old.Tenant, old.Kind) // list it even if it is now empty
		}
	}
	fmt.Fprintln(w, title)
	all, grown := groupStat{Tenant: "all", Kind: "-"}, groupStat{}
	for _, g := range s.Groups {
		all.Records += g.Records
		all.Bytes += g.Bytes
		growth := groupStat{}
		if s.before != nil {
			old := s.before.group(g.Tenant, g.Kind)
			growth = groupStat{Records: g.Records - old.Records, Bytes: g.Bytes - old.Bytes}
			grown.Records += growth.Records
			grown.Bytes += growth.Bytes
		}
		s.line(w, g, growth)
	}
	s.line(w, all, grown)
	fmt.Fprintln(w, "\nLARGEST RECORDS\tBYTES")
	for _, r := range s.Largest {
		fmt.Fprintf(w, "%s\t%d\n", r.Key, r.Bytes)
	}
	return nil
}

func (s *storeStat) line(w io.Writer, g, growth groupStat) {
	fmt.Fprintf(w, "%s\t%s\t%d\t%d", g.Tenant, g.Kind, g.Records, g.Bytes)
	if s.before != nil {
		fmt.Fprintf(w, "\t%+d\t%+d", growth.Records, growth.Bytes)
	}
	fmt.Fprintln(w)
}
