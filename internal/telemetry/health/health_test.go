package health

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"
)

func TestProblemsLogStartAndEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		problems := New(zap.New(core))
		begin := time.Now()
		problems.Set(StoreDown, "it is off")
		time.Sleep(time.Minute)
		problems.Set(StoreDown, "it is still off")
		if now := problems.Now(); len(now) != 1 || now[0] != (Problem{StoreDown, "it is still off", begin}) {
			t.Errorf("Now() = %+v, want one problem with the new text and the original start", now)
		}
		problems.Set(StoreDown, "")
		problems.Set(StoreDown, "")
		if problems.Has(StoreDown) || len(problems.Now()) != 0 {
			t.Error("the problem is still active, want it cleared")
		}
		if logs.Len() != 2 || logs.All()[0].Message != "it is off" ||
			logs.All()[1].ContextMap()["lasted"] != time.Minute {
			t.Errorf("log = %+v, want one entry for the start and one for the end", logs.All())
		}
	})
}

// Operators must be able to look up every problem name in the manual.
func TestKindsAreDocumented(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/operations/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range coreKinds {
		status := 200
		if kind.NotReady {
			status = 503
		}
		if row := fmt.Sprintf("| `%s` | %d |", kind.Name, status); !strings.Contains(string(manual), row) {
			t.Errorf("docs/operations/troubleshooting.md has no row %q", row)
		}
	}
}

func TestProblemsUpdateBeforeLogging(t *testing.T) {
	var problems *Problems
	var listed []bool
	core, _ := observer.New(zap.InfoLevel)
	problems = New(zap.New(core, zap.Hooks(func(zapcore.Entry) error {
		listed = append(listed, problems.Has(DiskLow))
		return nil
	})))
	problems.Set(DiskLow, "make room")
	problems.Set(DiskLow, "")
	if !slices.Equal(listed, []bool{true, false}) {
		t.Errorf("Has() at the two log entries = %v, want [true false]", listed)
	}
}

func TestProblemsDoNotLogWaitingAsAnError(t *testing.T) {
	for kind, want := range map[Kind]zapcore.Level{StoreWaiting: zap.InfoLevel, StoreLost: zap.ErrorLevel} {
		core, logs := observer.New(zap.InfoLevel)
		New(zap.New(core)).Set(kind, "text")
		if logs.FilterLevelExact(want).Len() != 1 {
			t.Errorf("log for %s = %+v, want one entry at level %s", kind.Name, logs.All(), want)
		}
	}
}
