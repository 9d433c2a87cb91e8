//go:build e2e

package applications

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// This file reads the table of cases, and works out what it expects of an integration. The table describes its format.

const casesFile = "testdata/cases.txt"

// kinds are the kinds of request, with the status that their handlers set.
var kinds = map[string]struct {
	method string
	status int
}{
	"page":     {http.MethodGet, http.StatusOK},
	"redirect": {http.MethodGet, http.StatusFound},
	"action":   {http.MethodPost, http.StatusOK},
}

// failures are the reasons for which a request fails, with their usual statuses.
var failures = map[string]int{
	"conflict":   http.StatusConflict,
	"replaced":   http.StatusConflict,
	"ended":      http.StatusConflict,
	"logged-out": http.StatusConflict,
	"busy":       http.StatusServiceUnavailable,
}

type caseTable struct {
	rules   []*frameworkRule
	stories []*story
}

// frameworkRule is a reason for which some integrations differ from the others.
type frameworkRule struct {
	name, reason string
	members      []string       // see [integration.is]
	lacks        []string       // commands
	statuses     map[string]int // replace those in failures
	mayFail      []int          // the statuses with which a stock store refuses a request
}

type story struct {
	name    string
	flags   []string
	steps   []string // with the names of columns still in them
	columns []string
	rows    []*row
}

type row struct {
	line       int
	cells      map[string]string // by column; an exception has only those that it replaces
	rule       *frameworkRule    // of an exception
	exceptions []*row
}

// is reports whether a word in a rule's list stands for the integration.
func (in integration) is(member string) bool {
	if in.merges() {
		return member == in.application.Name
	}
	return member == in.name() || (member == "stock" && in.stock())
}

func (r *frameworkRule) covers(in integration) bool { return slices.ContainsFunc(r.members, in.is) }

// readCases reads the table, and checks what needs no server.
func readCases(t *testing.T) *caseTable {
	text, err := os.ReadFile(casesFile)
	check(t, err)
	table := &caseTable{}
	for i, line := range strings.Split(string(text), "\n") {
		if err := table.parseLine(i+1, strings.TrimSpace(line)); err != nil {
			t.Fatalf("%s:%d: %v", casesFile, i+1, err)
		}
	}
	table.checkExceptionsAreNeeded(t)
	table.checkPagesAreServed(t)
	return table
}

func (table *caseTable) parseLine(number int, line string) error {
	keyword, rest, _ := strings.Cut(line, " ")
	words := strings.Fields(rest)
	switch {
	case line == "" || keyword == "#":
	case keyword == "rule" && len(table.stories) == 0:
		table.rules = append(table.rules, &frameworkRule{name: rest, statuses: map[string]int{}})
	case keyword == "story" && len(words) > 0:
		for _, flag := range words[1:] {
			if !slices.Contains([]string{"serial", "timed", "slow"}, flag) {
				return fmt.Errorf("unknown flag %q", flag)
			}
		}
		table.stories = append(table.stories, &story{name: words[0], flags: words[1:]})
	case len(table.stories) > 0:
		s := table.stories[len(table.stories)-1]
		if keyword == "|" {
			return table.parseRow(s, number, line)
		}
		if s.columns != nil {
			return fmt.Errorf("got %q, want a row or a story", line)
		}
		s.steps = append(s.steps, line)
	case len(table.rules) > 0:
		return table.rules[len(table.rules)-1].parseLine(keyword, words)
	default:
		return fmt.Errorf("got %q, want a rule or a story", line)
	}
	return nil
}

func (r *frameworkRule) parseLine(keyword string, words []string) (err error) {
	switch {
	case keyword == "for":
		r.members = append(r.members, words...)
	case keyword == "because":
		r.reason = strings.Join(words, " ")
	case keyword == "lacks":
		r.lacks = append(r.lacks, strings.Join(words, " "))
	case keyword == "status" && len(words) == 2:
		r.statuses[words[0]], err = strconv.Atoi(words[1])
	case keyword == "may-fail" && len(words) == 1:
		status, err := strconv.Atoi(words[0])
		r.mayFail = append(r.mayFail, status)
		return err
	default:
		return fmt.Errorf("a rule has no line %q with %d words", keyword, len(words))
	}
	return err
}

func (table *caseTable) parseRow(s *story, number int, line string) error {
	cells := strings.Split(strings.Trim(line, "|"), "|")
	for i := range cells {
		cells[i] = strings.TrimSpace(cells[i])
	}
	if s.columns == nil {
		s.columns = cells
		for _, name := range columnName.FindAllString(strings.Join(s.steps, " "), -1) {
			if !slices.Contains(s.columns, name) {
				return fmt.Errorf("the grid lacks the column %s", name)
			}
		}
		return nil
	}
	if len(cells) != len(s.columns) {
		return fmt.Errorf("got %d cells, want %d", len(cells), len(s.columns))
	}
	r := &row{line: number, cells: map[string]string{}}
	for i, cell := range cells {
		if cell != "" {
			r.cells[s.columns[i]] = cell
		}
	}
	name, isException := strings.CutPrefix(cells[0], "except ")
	if !isException {
		if len(r.cells) < len(s.columns) {
			return errors.New("only an exception can have empty cells")
		}
		s.rows = append(s.rows, r)
		return nil
	}

	delete(r.cells, s.columns[0])
	found := slices.IndexFunc(table.rules, func(rule *frameworkRule) bool { return rule.name == name })
	if found < 0 || len(s.rows) == 0 {
		return fmt.Errorf("an exception needs a row above it, and a rule named %q", name)
	}
	r.rule = table.rules[found]
	above := s.rows[len(s.rows)-1]
	above.exceptions = append(above.exceptions, r)
	return nil
}

// kinds returns the kinds of request that a row is about.
func (r *row) kinds() []string {
	if list := r.cells["KIND"]; list != "" && list != "all" {
		return strings.Fields(list)
	}
	return []string{"page", "redirect", "action"}
}

// testCase is a story with the cells of one row, for one kind of request and one integration.
type testCase struct {
	name  string
	line  int
	story *story
	kind  string
	steps []step

	lacking    *frameworkRule // keeps the integration from running the case
	exceptions []*row         // have changed what the case expects
}

// step is one line of a story.
type step struct {
	text     string
	actor    string
	commands []string // none if the step looks at a session
	want     string
	onStock  bool // a stock store must also give want
}

// casesFor returns all cases, including those that the integration cannot run.
func (table *caseTable) casesFor(in integration) (cases []*testCase) {
	for _, s := range table.stories {
		for _, r := range s.rows {
			for _, kind := range r.kinds() {
				c := s.newCase(r, kind, in)
				for _, rule := range table.rules {
					if rule.covers(in) && slices.ContainsFunc(rule.lacks, c.uses) {
						c.lacking = rule
						c.exceptions = nil
					}
				}
				cases = append(cases, c)
			}
		}
	}
	return cases
}

var columnName = regexp.MustCompile(`\b[A-Z]{2,}\b`)

func (s *story) newCase(r *row, kind string, in integration) *testCase {
	title := strings.NewReplacer(", ", ",", " ", "-").Replace(r.cells[s.columns[0]])
	c := &testCase{name: s.name + "/" + title + "/" + kind, line: r.line, story: s, kind: kind}
	cells := maps.Clone(r.cells)
	cells["KIND"] = kind
	excepted := map[string]bool{}
	for _, exception := range r.exceptions {
		if !exception.rule.covers(in) || !slices.Contains(exception.kinds(), kind) {
			continue
		}
		differs := in.stock() // of which nothing is expected otherwise
		for column, cell := range exception.cells {
			if column != "KIND" {
				differs = differs || cell != cells[column]
				cells[column] = cell
				excepted[column] = true
			}
		}
		if differs {
			c.exceptions = append(c.exceptions, exception)
		}
	}

	for _, line := range s.steps {
		_, column, _ := strings.Cut(line, " -> ")
		st := step{onStock: excepted[column] || s.is("serial")}
		st.text = columnName.ReplaceAllStringFunc(line, func(name string) string { return cells[name] })
		action, want, _ := strings.Cut(st.text, " -> ")
		actor, commands, hasCommands := strings.Cut(action, ": ")
		st.actor = actor
		st.want = want
		if hasCommands {
			st.commands = strings.Split(commands, ", ")
		}
		c.steps = append(c.steps, st)
	}
	return c
}

func (s *story) is(flag string) bool { return slices.Contains(s.flags, flag) }

// uses reports whether some command has these words.
func (c *testCase) uses(words string) bool {
	return slices.ContainsFunc(c.steps, func(st step) bool { return st.uses(words) })
}

func (st step) uses(words string) bool {
	return slices.ContainsFunc(st.commands, func(command string) bool {
		return strings.Contains(" "+command+" ", " "+words+" ")
	})
}

// failure returns the key in failures that the step expects, if any.
func (st step) failure() string {
	if result := strings.TrimPrefix(st.want, "told "); failures[result] != 0 {
		return result
	}
	return ""
}

// checkExceptionsAreNeeded fails if an exception, a rule or a part of a rule could be deleted.
func (table *caseTable) checkExceptionsAreNeeded(t *testing.T) {
	cases := map[string][]*testCase{} // by integration
	used := map[*row]bool{}
	for _, in := range caseIntegrations {
		cases[in.name()] = table.casesFor(in)
		for _, c := range cases[in.name()] {
			for _, exception := range c.exceptions {
				used[exception] = true
			}
		}
	}
	for _, s := range table.stories {
		if len(s.rows) == 0 {
			t.Errorf("%s: the story %s has no rows", casesFile, s.name)
		}
		for _, r := range s.rows {
			for _, exception := range r.exceptions {
				if !used[exception] {
					t.Errorf("%s:%d: the exception changes no case", casesFile, exception.line)
				}
			}
		}
	}
	for _, rule := range table.rules {
		rule.checkIsNeeded(t, cases)
	}
}

func (r *frameworkRule) checkIsNeeded(t *testing.T, casesByIntegration map[string][]*testCase) {
	if r.reason == "" || len(r.members) == 0 {
		t.Errorf(`%s: the rule %s needs "for" and "because"`, casesFile, r.name)
	}
	needed := map[string]bool{}
	for _, member := range r.members {
		for _, in := range caseIntegrations {
			if !in.is(member) {
				continue
			}
			// The table does not say where a stock store fails, so the run checks may-fail.
			needed[member] = needed[member] || len(r.mayFail) > 0
			for _, c := range casesByIntegration[in.name()] {
				for _, part := range r.partsNeededBy(c) {
					needed[member] = true
					needed[part] = true
				}
			}
		}
	}
	for _, part := range slices.Concat(r.members, r.lacks, slices.Collect(maps.Keys(r.statuses))) {
		if !needed[part] {
			t.Errorf("%s: no case needs %q in the rule %s", casesFile, part, r.name)
		}
	}
}

// partsNeededBy returns the rule's commands and results that apply to a case, and its name for each exception.
func (r *frameworkRule) partsNeededBy(c *testCase) (parts []string) {
	for _, command := range r.lacks {
		if c.uses(command) {
			parts = append(parts, command)
		}
	}
	if c.lacking != nil {
		return parts
	}
	for _, st := range c.steps {
		if r.statuses[st.failure()] != 0 {
			parts = append(parts, st.failure())
		}
	}
	for _, exception := range c.exceptions {
		if exception.rule == r {
			parts = append(parts, r.name)
		}
	}
	return parts
}

// checkPagesAreServed fails if a row expects a GET to fail, without one of the reasons that the manual lists. The stock
// stores show that an application can expect its response in all other cases.
func (table *caseTable) checkPagesAreServed(t *testing.T) {
	var withoutExceptions integration
	for _, c := range table.casesFor(withoutExceptions) {
		var loser step // with all commands of the request a
		for _, st := range c.steps {
			if st.actor == "a" && st.commands != nil {
				loser.commands = append(loser.commands, st.commands...)
				loser.want = st.want
			}
		}
		mayFail := c.kind == "action" ||
			slices.ContainsFunc([]string{"login", "rotate", "lock", "locked", "save"}, loser.uses) ||
			(c.kind == "redirect" && (loser.uses("delete") || c.uses("lock") || c.uses("locked")))
		if loser.failure() != "" && !mayFail {
			t.Errorf("%s:%d: the %s has no reason to fail", casesFile, c.line, c.kind)
		}
	}
}
