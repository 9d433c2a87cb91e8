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

func TestAProblemIsLoggedWhenItBeginsAndWhenItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		problems := New(zap.New(core))
		begin := time.Now()
		problems.Set(StoreDown, "it is off")
		time.Sleep(time.Minute)
		problems.Set(StoreDown, "it is still off")
		if now := problems.Now(); len(now) != 1 || now[0] != (Problem{StoreDown, "it is still off", begin}) {
			t.Errorf("%+v", now)
		}
		problems.Set(StoreDown, "")
		problems.Set(StoreDown, "")
		if problems.Has(StoreDown) || len(problems.Now()) != 0 {
			t.Error("the problem is still there")
		}
		if logs.Len() != 2 || logs.All()[0].Message != "it is off" || logs.All()[1].ContextMap()["lasted"] != time.Minute {
			t.Errorf("%+v", logs.All())
		}
	})
}

// An operator who reads the name of a problem must find in the manual what to do.
func TestTheManualExplainsEachProblem(t *testing.T) {
	manual, err := os.ReadFile("../../../docs/how-to/troubleshooting.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range Kinds {
		status := 200
		if kind.NotReady {
			status = 503
		}
		if row := fmt.Sprintf("| `%s` | %d |", kind.Name, status); !strings.Contains(string(manual), row) {
			t.Errorf("docs/how-to/troubleshooting.md has no row %q", row)
		}
	}
}

func TestTheListChangesBeforeTheLogSaysSo(t *testing.T) {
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
		t.Errorf("listed at the begin and at the end: %v", listed)
	}
}
