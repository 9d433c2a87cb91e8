package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"klatch/internal/sys/terminal"
)

// faint returns a line in the style of headings and notes.
func faint(format string, args ...any) terminal.Line {
	return terminal.Line{Style: terminal.Faint, Text: fmt.Sprintf(format, args...)}
}

// Headline returns a one-sentence summary of the cluster's health.
func (s Summary) Headline() terminal.Line {
	if s.Well {
		return terminal.Line{Style: terminal.Green, Text: s.Sentence}
	}
	return terminal.Line{Style: terminal.Red, Text: s.Sentence}
}

// Top renders the klatch top screen for a terminal of the given size.
func (s Summary) Top(width, height int) []terminal.Line {
	lines := terminal.Wrap(s.Headline().Style, s.Sentence+" "+s.Ready, width)
	for _, t := range s.Troubles {
		lines = append(lines, terminal.Wrap(terminal.Plain, t.String(), width)...)
	}
	if most := max(2, height/3); len(lines) > most {
		lines = append(lines[:most-1], faint("… klatch status shows the rest"))
	}

	const figures = 42 // columns before a sparkline
	lines = append(lines, terminal.Line{}, faint("%-*sLAST 15 MINUTES", figures, "CLUSTER"))
	for _, c := range s.Charts {
		if c.Also != "" {
			c.Unit = "(99 %: " + c.Also + ")"
		}
		now := fmt.Sprintf("%-10s %10s %s", c.Title, c.Now, c.Unit)
		text := fmt.Sprintf("%-*s%s", figures, now, sparkline(c.Values, width-figures))
		lines = append(lines, terminal.Line{Text: text})
	}
	lines = append(lines, terminal.Line{})
	return append(lines, nodeTable(s.Nodes, width, height-len(lines))...)
}

// sparkline renders l in at most width characters. Each bar shows the maximum of its values, so that short spikes stay
// visible.
func sparkline(l line, width int) string {
	if width < 1 || len(l) == 0 {
		return ""
	}
	bars, top := []rune("▁▂▃▄▅▆▇█"), l.highest()
	var text strings.Builder
	for part := range slices.Chunk(l, (len(l)+width-1)/width) {
		if value := part.highest(); value < 0 {
			text.WriteRune('·')
		} else {
			text.WriteRune(bars[int(math.Round(value/cmp.Or(top, 1)*float64(len(bars)-1)))])
		}
	}
	return text.String()
}

// nodeTable returns a header and one row per node. If they do not all fit, unhealthy nodes come first, then the
// slowest.
func nodeTable(nodes []nodeSummary, width, height int) []terminal.Line {
	const figures = 50 // columns after the state
	shown := nodes
	if len(nodes) >= height {
		shown = slices.SortedStableFunc(slices.Values(nodes), func(a, b nodeSummary) int {
			return cmp.Compare(b.urgency(), a.urgency())
		})
		shown = shown[:max(0, height-2)]
	}
	names, states := len("NODE"), len("draining")
	for _, n := range shown {
		names, states = max(names, len(n.Name)), max(states, len(n.State))
	}
	names = min(names, max(8, width-figures-states-2))
	row := func(name, state string, load ...any) string {
		if letters := []rune(name); len(letters) > names { // keep the suffix, where node names usually differ
			name = "…" + string(letters[len(letters)-names+1:])
		}
		return fmt.Sprintf("%-*s  %-*s", names, name, states, state) + fmt.Sprintf("%12s%9s%12s%8s%9s", load...)
	}
	header := row("NODE", "STATE", "REQUESTS/S", "99 %", "STORE 99 %", "CPU", "MEMORY")
	lines := []terminal.Line{faint("%s", header)}
	styles := map[string]terminal.Style{"wrong": terminal.Red, "moving": terminal.Yellow}
	for _, n := range shown {
		text := row(n.Name, StateLabel(n.State), n.Load.cells()...)
		lines = append(lines, terminal.Line{Style: styles[n.Look], Text: text})
	}
	if more := len(nodes) - len(shown); more > 0 {
		lines = append(lines, faint("… and %d more: klatch top | cat shows all", more))
	}
	return lines
}

func (n nodeSummary) urgency() float64 {
	switch {
	case n.Look != "well":
		return math.Inf(1)
	case n.Load == nil:
		return 0
	}
	return n.Load.Latency
}

func (l *nodeLoad) cells() []any {
	if l == nil {
		return []any{"–", "–", "–", "–", "–"}
	}
	none := math.NaN()
	return []any{
		amount(l.Requests), seconds(cmp.Or(l.Latency, none)), seconds(cmp.Or(l.Store, none)),
		percent(100 * l.Cores), size(l.Memory),
	}
}
