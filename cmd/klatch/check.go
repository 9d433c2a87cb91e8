package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"klatch/internal/sys/clock"
)

func newCheck() *cobra.Command {
	return parent(&cobra.Command{
		Use:     "check",
		Short:   "Check a configuration or cache coherence",
		Example: "  klatch check config --config /etc/klatch.yaml\n  klatch check coherence",
	}, newCheckConfig(), newCheckCoherence())
}

func newCheckCoherence() *cobra.Command {
	var client nodeClient
	var samples int
	var after []time.Duration
	cmd := &cobra.Command{
		Use:   "coherence",
		Short: "Check the near caches of all nodes for stale entries",
		Long: `Check the near caches of all nodes for stale entries. Each node samples its cache entries and reads their
records from the store. One second later it counts the entries that it would still serve although the store had
a newer version. If there are any, it counts again after 10 and 40 seconds.

The exit status is 1 if an entry is still stale after three seconds, or if a node could not run the check.`,
		Example: "  klatch check coherence\n  klatch check coherence --samples 100 --after 1s,10s -o json",
		Args:    noArguments,
	}
	cmd.Flags().IntVar(&samples, "samples", 1000, "`entries` to sample on each node")
	cmd.Flags().DurationSliceVar(&after, "after", nil,
		"`delays` after which to count, such as 1s,10s (default: 1s, then 10s and 40s if needed)")
	return client.command(cmd, func(ctx context.Context, _ []string) error {
		return client.checkCoherence(ctx, samples, after)
	})
}

// coherenceResponse is the response body of GET /v1/coherence/{id}.
type coherenceResponse struct {
	Done  bool
	Bound string
	Nodes []struct {
		Node    string
		Sampled int
		Looks   []struct {
			After         string
			Served, Stale int
		}
		Error string
	}
}

func (c *nodeClient) checkCoherence(ctx context.Context, samples int, after []time.Duration) error {
	times := make([]string, 0, len(after))
	for _, d := range after {
		times = append(times, d.String())
	}
	var begun struct{ ID, Lasts string }
	body := map[string]any{"samples": samples, "after": times}
	text, err := c.call(ctx, http.MethodPost, "/v1/coherence", body, &begun)
	if err != nil {
		return err
	}
	fmt.Fprintf(c.notes, "checking for at most %s…\n", begun.Lasts)
	var result coherenceResponse
	for !result.Done {
		if err := clock.Sleep(ctx, 250*time.Millisecond); err != nil {
			return err
		}
		if text, err = c.get(ctx, "/v1/coherence/"+url.PathEscape(begun.ID), &result); err != nil {
			return err
		}
	}
	if err := c.print(text, result.table); err != nil {
		return err
	}
	return result.verdict(c.notes)
}

func (a coherenceResponse) table(w io.Writer) {
	fmt.Fprintln(w, "NODE\tSAMPLED\tAFTER\tSERVED\tSTALE\tRATE\tERROR")
	for _, n := range a.Nodes {
		for _, l := range n.Looks {
			rate := "-"
			if l.Served > 0 {
				rate = fmt.Sprintf("%.4f", float64(l.Stale)/float64(l.Served))
			}
			fmt.Fprintf(w, "%s\t%d\t%s\t%d\t%d\t%s\t-\n", n.Node, n.Sampled, l.After, l.Served, l.Stale, rate)
		}
		if n.Error != "" {
			fmt.Fprintf(w, "%s\t%d\t-\t-\t-\t-\t%s\n", n.Node, n.Sampled, n.Error)
		}
	}
}

// verdict returns an error if an entry exceeded the staleness bound or a node could not run the check. It
// writes a note if there was nothing to check.
func (a coherenceResponse) verdict(notes io.Writer) error {
	bound, err := time.ParseDuration(a.Bound)
	if err != nil {
		return err
	}
	served, stale, failed := 0, 0, 0
	for _, n := range a.Nodes {
		for _, l := range n.Looks {
			served += l.Served
			if after, err := time.ParseDuration(l.After); err != nil {
				return err
			} else if after > bound {
				stale += l.Stale
			}
		}
		if n.Error != "" {
			failed++
		}
	}
	if served == 0 {
		fmt.Fprintln(notes, "nothing was checked: no node had a servable cache entry; "+
			"try again while sessions are in use")
	}
	switch {
	case stale > 0:
		return fmt.Errorf("%d cache entries exceed the staleness bound of %s; see the nodes' logs for examples",
			stale, a.Bound)
	case failed > 0:
		return errors.New("the check failed on some nodes")
	default:
		return nil
	}
}
