//go:build e2e && linux

package applications

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

// parseAccesses reads accesses such as "3-4 set 2 failed", separated by commas. Each has its start, its end and its
// kind, and then any of these:
//
//	2, 2+1       the value of the second write, and that value after one increment
//	no, failed   the outcome, if it is not yes
//	began=1      when its request began, if not at its start; accesses with the same time are in the same request
//	missed=2     when its request missed the key
//	job          it runs outside a request
//	fault        it overlaps a fault
func parseAccesses(t *testing.T, text string) (accesses []*access) {
	for line := range strings.SplitSeq(text, ",") {
		a := &access{outcome: yes}
		if _, err := fmt.Sscanf(line, "%d-%d %s", &a.start, &a.end, &a.kind); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		a.began = a.start
		for _, word := range strings.Fields(line)[2:] {
			name, after, _ := strings.Cut(strings.Replace(word, "+", "=", 1), "=")
			number, _ := strconv.ParseInt(after, 10, 64) // 0 if there is none
			switch name {
			case "no", "failed":
				a.outcome = accessOutcome(name)
			case "job":
				a.inJob = true
			case "fault":
				a.inFault = true
			case "began":
				a.began = time.Duration(number)
			case "missed":
				a.afterMiss = true
				a.missed = time.Duration(number)
			default:
				write, err := strconv.ParseInt(name, 10, 64)
				if err != nil {
					t.Fatalf("%q: %v", line, err)
				}
				a.value = write*valueStep + number
			}
		}
		a.request = fmt.Sprint(a.began)
		accesses = append(accesses, a)
	}
	return accesses
}

// TestSmokeRegisterChecker has checkRegister judge good and bad histories, both as exact and as lossy ones.
func TestSmokeRegisterChecker(t *testing.T) {
	const (
		old, vanished, invented, empty = "old value", "vanished", "nobody has stored", "empty key"
		twoAdds, twoDeletes, sameSum   = "another add", "another delete", "another increment"
		failure                        = "has failed"
	)
	for _, c := range []struct{ history, wantExact, wantLossy string }{
		{"1-2 set 1, 3-4 set 2, 5-6 peek 2", "", ""},
		{"1-2 set 1, 3-4 set 2, 5-6 peek 1", old, old},
		{"1-2 set 1, 3-4 delete, 5-6 peek 1", old, old},
		{"1-2 set 1, 3-4 invalidate, 5-6 peek 1", old, old},
		{"1-2 set 1, 3-4 add 2, 5-6 peek 1", vanished, old},
		{"1-2 set 1, 3-4 add 2 no, 5-6 touch, 7-8 peek 1", "", ""},
		{"1-2 set 1, 3-6 set 2, 4-5 peek 1", "", ""},
		{"1-2 peek 1, 3-4 set 1", invented, invented},
		{"1-2 set 1, 3-4 peek 7", invented, invented},

		// A running request may lag, but not behind its own writes. A job may not.
		{"1-2 set 1, 4-5 set 2, 6-7 peek 1 began=3", "", ""},
		{"1-2 set 1, 4-5 set 2 began=3, 6-7 peek 1 began=3", old, old},
		{"1-2 set 1, 4-5 set 2, 6-7 peek 1 began=3 job", old, old},

		// Concurrent sets may have either order, but only one.
		{"1-4 set 1, 2-3 set 2, 5-6 peek 1, 7-8 peek 1", "", ""},
		{"1-4 set 1, 2-3 set 2, 5-6 peek 2, 7-8 peek 2", "", ""},
		{"1-4 set 1, 2-3 set 2, 5-6 peek 1, 7-8 peek 2", old, old},

		// A failed write may take effect, even late, but only once.
		{"1-2 set 1, 3-4 set 2 failed, 5-6 peek 1", failure, ""},
		{"1-2 set 1 failed, 3-4 set 2, 5-6 peek 1", failure, ""},
		{"1-2 set 1 failed, 3-4 peek 1, 5-6 set 2, 7-8 peek 1", failure, old},
		{"1-6 add 1 no, 2-3 peek 1, 4-5 set 2", invented, ""},

		{"1-2 set 1, 3-4 peek no", vanished, ""},
		{"1-2 set 1, 3-4 incr no", vanished, ""},
		{"1-2 set 1, 3-4 touch no", vanished, ""},
		{"1-2 set 1, 3-4 delete no", vanished, ""},
		{"1-2 set 1, 3-6 peek 2, 4-5 load 2", vanished, ""},
		{"1-4 set 1, 2-3 invalidate, 5-6 peek no", "", ""},
		{"1-4 set 1, 2-3 invalidate, 5-6 peek 1, 7-8 peek no", vanished, ""},

		// Processes may keep different loads, until the next write.
		{"1-1 load 1, 2-2 load 2, 3-4 peek 1, 5-6 peek 2, 7-8 peek no", "", ""},
		{"1-6 peek 1, 2-2 load 1, 3-4 delete no, 7-8 peek no", "", ""},
		{"1-6 peek 1, 2-2 load 1, 3-4 delete no, 7-8 peek 1", old, old},
		{"1-1 load 1, 2-3 set 2, 4-5 peek 1", old, old},

		// Only a delete overtakes a set after a miss.
		{"3-4 delete no, 5-6 set 1 began=1 missed=2, 7-8 peek no", "", ""},
		{"3-4 delete no, 5-6 set 1 began=1 missed=2, 7-8 peek 1", old, old},
		{"3-4 delete no, 5-6 set 1, 7-8 set 2 began=1 missed=2, 9-10 peek no", "", ""},
		{"3-4 set 1, 5-6 set 2 began=1 missed=2, 7-8 peek no", vanished, ""},
		{"3-4 set 1, 5-6 set 2 began=1 missed=2, 7-8 peek 1", old, ""},
		{"3-4 delete no began=1, 5-6 set 1 began=1 missed=2, 7-8 peek no", vanished, ""},

		{"1-3 add 1, 2-4 add 2 no", "", ""},
		{"1-3 add 1, 2-4 add 2", twoAdds, ""},
		{"1-5 add 1, 2-6 add 2, 3-4 delete", "", ""},
		{"1-2 add 1 no", empty, empty},
		{"1-2 set 1, 3-5 delete, 4-6 delete no", "", ""},
		{"1-2 set 1, 3-5 delete, 4-6 delete", twoDeletes, twoDeletes},
		{"1-2 set 1, 3-7 delete, 4-8 delete, 5-6 set 2", "", ""},
		{"1-2 set 1, 3-4 delete, 5-6 delete", empty, empty},
		{"1-2 set 1, 3-4 invalidate, 5-6 touch", empty, empty},

		{"1-2 set 1, 3-6 incr 1+1, 4-5 incr 1+2, 7-8 peek 1+2", "", ""},
		{"1-2 set 1, 3-6 incr 1+1, 4-5 incr 1+2, 7-8 peek 1+1", old, old},
		{"1-2 set 1, 3-5 incr 1+1, 4-6 incr 1+1", sameSum, sameSum},
		{"1-2 set 1, 3-4 incr 1+2", invented, invented},
		{"1-2 set 1, 3-4 set 2, 5-6 incr 1+1", old, old},
		{"1-2 set 1, 3-4 incr failed, 5-6 incr 1+2", failure, ""},
		{"1-2 set 1, 3-4 incr failed, 5-6 incr 1+3", failure, invented},
		{"1-2 set 1, 3-6 incr no, 4-5 peek 1+1", invented, ""},

		// A fault excuses a failure, but no miss and no wrong result of a write.
		{"1-2 set 1, 3-4 peek failed fault, 5-6 peek 1", "", ""},
		{"1-2 set 1, 3-4 peek no fault, 5-6 peek 1", vanished, ""},
		{"1-2 set 1, 3-4 peek no fault, 5-6 peek no", vanished, ""},
		{"1-2 set 1, 3-4 set 2, 5-6 peek 1 fault", old, old},
		{"1-2 add 1, 3-4 add 2 fault", vanished, ""},
		{"1-2 add 1, 3-4 add 2 failed fault, 5-6 add 3", vanished, ""},
		{"1-3 add 1 fault, 2-4 add 2 fault", twoAdds, ""},
		{"1-2 set 1, 3-4 incr no fault", vanished, ""},
		{"1-2 set 1, 3-4 incr 1+2 fault", invented, invented},
		{"1-2 set 1, 3-4 incr 1+1 fault, 5-6 incr 1+1", sameSum, sameSum},
		{"1-2 set 1, 3-4 incr failed fault, 5-6 incr 1+2", "", ""},

		// The client retries a failed set as an invalidation.
		{"1-2 set 1 failed fault, 3-4 set 2, 5-6 peek no", "", ""},
		{"3-4 set 1 began=1 missed=2 fault, 5-6 set 2, 7-8 peek no", vanished, ""},
	} {
		for lossy, want := range map[bool]string{false: c.wantExact, true: c.wantLossy} {
			got := ""
			if breaches := checkRegister(parseAccesses(t, c.history), lossy); len(breaches) > 0 {
				got = breaches[0].text
			}
			if !strings.Contains(got, want) || (want == "" && got != "") {
				t.Errorf("%s (lossy: %t): got %q, want %q", c.history, lossy, got, want)
			}
		}
	}
}
