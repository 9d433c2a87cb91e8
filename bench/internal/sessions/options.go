package sessions

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/url"
	"slices"
	"strings"

	"klatch/bench/internal/report"
	"klatch/internal/loadgen"
)

const (
	maxOperations = 10_000_000 // per run
	maxThreads    = 10_000     // concurrent; each has a connection
	maxVisitors   = 1_000_000
)

type options struct {
	base                   string // URL, without a trailing slash; with visitors, a comma-separated list
	parents, children      int
	iterations, operations int
	attributes, size       int
	updatePercent          int
	sleepMs, thinkMs       int
	debug                  bool
	output                 report.Output

	situations bool
	couchbase  string // URL; only with situations

	visitors int
	sticky   bool   // only with visitors
	metrics  string // comma-separated URLs; only with visitors

	stderr io.Writer   // receives the progress
	trace  *log.Logger // for -d
}

// The defaults that --situations and --visitors change.
const (
	situationDefaults = "-t 16 -i 20 -ci 50 -ts 20"
	visitorDefaults   = "-t 32 -ci 20 -ts 100 -ur 20"
)

const usage = `Usage: klatch bench sessions [options]

Loads the test application of a cluster through a balancer, and reports errors and latencies. Each parent thread
creates a session, lets its children read and update it concurrently, and deletes it. A child that does not read its
own update back counts it as LOST. Any application with the same routes will do, whatever its cookies.

With --situations, it starts the clusters itself, one at a time, and prints a table: one node with an in-memory
store, then three nodes on SQLite and, with --couchbase URL, on Couchbase, behind a sticky and a non-sticky balancer,
each with four session sizes. The nodes read other settings, such as KLATCH_STORE_PASSWORD, from the environment.

With --visitors, that many sessions are active at once, and -t threads send their requests. -b may list several nodes;
each request then goes to a random one, unless --sticky is set. After a warm-up, each visitor makes -ci requests, with
-ts between them. With --metrics, the report includes the store reads per request.

A run is limited to 10 million operations and 10000 concurrent threads (-t times -ct). The exit status is 0 on
success, 1 if there were errors or the run was interrupted, and 2 for an invalid option.

Examples:
  klatch bench sessions -b http://127.0.0.1:8002 -t 16 -ct 2 -i 5 -ci 20 -a 20 -s 100 -ts 5
  klatch bench sessions -b http://127.0.0.1:8001 -ci 100 -ur 10 -o json
  klatch bench sessions --visitors 3000 -b http://n1:8080,http://n2:8080 --metrics http://n1:7071,http://n2:7071
  klatch bench sessions --situations
  KLATCH_SESSION_LOCKING=exclusive klatch bench sessions --situations -i 5

Options:
`

// checkRepeats returns an error if args has different values for one of flags, since only the last would count.
func checkRepeats(flags *flag.FlagSet, args []string) (err error) {
	counter := flag.NewFlagSet("", flag.ContinueOnError)
	counter.SetOutput(io.Discard)
	flags.VisitAll(func(f *flag.Flag) {
		define, given, previous := counter.Func, false, ""
		if _, isSwitch := f.Value.(interface{ IsBoolFlag() bool }); isSwitch {
			define = counter.BoolFunc
		}
		define(f.Name, "", func(text string) error {
			if given && text != previous {
				err = fmt.Errorf("-%s is given more than once, but takes one value: keep one", f.Name)
			}
			given, previous = true, text
			return nil
		})
	})
	_ = counter.Parse(args) // flags reports the same errors
	return err
}

// parseOptions parses the command line. For -h, it prints the help to out and returns flag.ErrHelp.
func parseOptions(args []string, out io.Writer) (o options, err error) {
	flags := flag.NewFlagSet("sessions", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	numbers := []struct {
		value           *int
		name            string
		initial, lo, hi int
		usage           string
	}{
		{&o.parents, "t", 1, 1, maxThreads, "parent `threads`, each with its own session"},
		{&o.children, "ct", 1, 1, 1000, "`children` per parent, sharing its session"},
		{&o.attributes, "a", 10, 0, 10_000, "`attributes` per session"},
		{&o.size, "s", 100, 0, 1 << 20, "`bytes` per attribute"},
		{&o.updatePercent, "ur", 50, 0, 100, "`percent` of a child's operations that are updates"},
		{&o.sleepMs, "os", 0, 0, 60_000, "`ms` that the application sleeps in each operation"},
		{&o.thinkMs, "ts", 0, 0, 600_000, "`ms` of think time between a child's operations"},
		{&o.iterations, "i", 1, 1, maxOperations, "`sessions` that each parent creates in sequence"},
		{&o.operations, "ci", 1, 0, maxOperations, "`operations` per child and session"},
		{&o.visitors, "visitors", 0, 0, maxVisitors,
			"`number` of visitors that are active at once; the defaults are then " + visitorDefaults},
	}
	for _, n := range numbers {
		flags.IntVar(n.value, n.name, n.initial, n.usage)
	}
	flags.StringVar(&o.base, "b", "http://127.0.0.1:8002", "base `URL` of the balancer or of one application server")
	flags.BoolVar(&o.debug, "d", false, "print a line per operation")
	flags.StringVar(&o.output.Format, "o", "text", "`format` of the report: text, csv or json")
	o.output.AddFlags(flags)
	flags.BoolVar(&o.situations, "situations", false,
		"start clusters and print a table; the defaults are then "+situationDefaults)
	flags.StringVar(&o.couchbase, "couchbase", "", "Couchbase `URL` for --situations, as for klatch serve --store")
	flags.BoolVar(&o.sticky, "sticky", false, "keep each of the --visitors on one of the nodes in -b")
	flags.StringVar(&o.metrics, "metrics", "", "admin `URLs` of all nodes, for the store reads of --visitors")
	if err = flags.Parse(args); err == nil && o.situations {
		err = flags.Parse(append(strings.Fields(situationDefaults), args...)) // the last value of a flag wins
	} else if err == nil && o.visitors > 0 {
		err = flags.Parse(append(strings.Fields(visitorDefaults), args...))
	}
	if errors.Is(err, flag.ErrHelp) {
		fmt.Fprint(out, usage)
		flags.SetOutput(out)
		flags.PrintDefaults()
	}
	if err = cmp.Or(err, checkRepeats(flags, args)); err != nil {
		return o, loadgen.Invalid("%w", err)
	}
	if flags.NArg() > 0 {
		return o, loadgen.Invalid("unexpected argument %q", flags.Arg(0))
	}
	for _, n := range numbers {
		err = cmp.Or(err, loadgen.InRange("-"+n.name, n.lo, n.hi, *n.value))
	}
	flags.Visit(func(f *flag.Flag) {
		if o.situations && slices.Contains([]string{"a", "b", "s"}, f.Name) {
			err = loadgen.Invalid("-%s cannot be used with --situations, which sets it", f.Name)
		}
		if o.visitors > 0 && slices.Contains([]string{"ct", "i", "situations"}, f.Name) {
			err = loadgen.Invalid("-%s cannot be used with --visitors", f.Name)
		}
	})
	o.base = strings.TrimSuffix(o.base, "/")
	return o, cmp.Or(err, o.validate())
}

// total returns the number of operations in a run. It is a float, because it may overflow before validation.
func (o *options) total() float64 {
	if o.visitors > 0 {
		return float64(o.visitors) * float64(2+o.operations+o.operations/2)
	}
	return float64(o.parents) * float64(o.iterations) * (2 + float64(o.children)*float64(o.operations))
}

func (o *options) validate() error {
	switch threads := o.parents * o.children; {
	case o.couchbase != "" && !o.situations:
		return loadgen.Invalid("--couchbase requires --situations")
	case o.visitors == 0 && (o.sticky || o.metrics != "" || strings.Contains(o.base, ",")):
		return loadgen.Invalid("--sticky, --metrics and several URLs in -b require --visitors")
	case o.visitors > 0 && o.operations == 0:
		return loadgen.Invalid("-ci 0 leaves --visitors nothing to measure")
	case threads > maxThreads:
		return loadgen.Invalid("-t times -ct is %d concurrent threads: at most %d are allowed", threads, maxThreads)
	case o.attributes == 0 && o.updatePercent > 0:
		return loadgen.Invalid("-a 0 leaves nothing to update: use -ur 0 with it")
	case o.total() > maxOperations:
		return loadgen.Invalid("%.0f operations in total: at most %d are allowed", o.total(), maxOperations)
	case o.metrics != "":
		return cmp.Or(checkURLs("-b", o.base), checkURLs("--metrics", o.metrics))
	}
	return checkURLs("-b", o.base)
}

func checkURLs(flag, list string) error {
	for _, text := range urls(list) {
		u, err := url.Parse(text)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || strings.ContainsAny(text, "?#") {
			return loadgen.Invalid("%s %q: use a URL such as http://127.0.0.1:8002", flag, text)
		}
	}
	return nil
}
