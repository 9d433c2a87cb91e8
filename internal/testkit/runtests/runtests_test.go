package main

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestReportPrintsFailuresAndSummarizesSkips(t *testing.T) {
	const events = `{"Action":"start","Package":"a"}
{"Action":"output","Package":"a","Test":"TestOK","Output":"=== RUN   TestOK\n"}
{"Action":"output","Package":"a","Test":"TestBad","Output":"    a_test.go:9: Get = 3, want 4\n"}
{"Action":"output","Package":"a","Test":"TestOK","Output":"    a_test.go:5: noise\n"}
{"Action":"pass","Package":"a","Test":"TestOK"}
{"Action":"fail","Package":"a","Test":"TestBad"}
{"Action":"output","Package":"a","Test":"TestOne","Output":"    a_test.go:12: NOT TESTED: no initdb\n"}
{"Action":"output","Package":"a","Test":"TestOne","Output":"--- SKIP: TestOne (0.00s)\n"}
{"Action":"skip","Package":"a","Test":"TestOne"}
{"Action":"output","Package":"a","Test":"TestTwo","Output":"    b_test.go:3: NOT TESTED: no initdb\n"}
{"Action":"skip","Package":"a","Test":"TestTwo"}
{"Action":"skip","Package":"a","Test":"TestQuiet"}
{"Action":"output","Package":"a","Output":"FAIL\ta\t0.1s\n"}
{"Action":"fail","Package":"a"}
{"Action":"output","Package":"b","Test":"TestHangs","Output":"panic: test timed out\n"}
{"Action":"fail","Package":"b"}
{"Action":"build-output","Output":"c.go:1: syntax error\n"}
{"Action":"fail","Package":"c"}
{"Action":"output","Package":"d","Output":"?   \td\t[no test files]\n"}
{"Action":"skip","Package":"d"}
not JSON
`
	const want = "    a_test.go:9: Get = 3, want 4\nFAIL\ta\t0.1s\n" + `panic: test timed out
c.go:1: syntax error
not JSON

Finished in 1m0s.
NOT TESTED: a TestQuiet gives no reason (1 skipped)
NOT TESTED: no initdb (2 skipped)
FAILED: a TestBad
FAILED: b
FAILED: c
1 passed, 3 failed, 3 skipped
`
	var got strings.Builder
	report := newReport(&got)
	if err := report.read(strings.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	report.summarize(time.Minute)
	if got.String() != want {
		t.Errorf("report:\n%s\nwant:\n%s", &got, want)
	}
}

func TestIntegrationTestsFindsCallsAndRejectsHelpers(t *testing.T) {
	const source = `package p
func TestSlow(t *testing.T) { testkit.Integration(t) }
func TestFast(t *testing.T) {} // testkit.Integration(t)
func TestPartlySlow(t *testing.T) { t.Run("slow", func(t *testing.T) { testkit.Integration(t) }) }
`
	got, err := integrationTests("p_test.go", source)
	if want := []string{"TestSlow", "TestPartlySlow"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("integrationTests = %v, %v, want %v", got, err, want)
	}
	got, err = integrationTests("p_test.go", source+"func start(t *testing.T) { testkit.Integration(t) }")
	if err == nil {
		t.Errorf("integrationTests with a call in a helper = %v, want an error", got)
	}
}
