package tenants

import (
	"encoding/json"
	"io"
	"testing"

	"klatch/internal/testkit"
)

func TestTheReportHasTheFieldsThatAreNamed(t *testing.T) {
	testkit.Integration(t)
	result, err := Run(t.Context(), Options{Tenants: []int{1, 20}, Handlers: []int{0, 3}, Threads: []int{2}, Time: turn, Changes: 2}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(result)
	if err != nil {
		t.Fatal(err)
	}
	var got struct {
		Cells     []map[string]float64
		Add       map[string]float64 `json:"add_ms"`
		RemovedMS map[string]float64 `json:"remove_ms"`
	}
	if err := json.Unmarshal(text, &got); err != nil || len(got.Cells) != 4 || got.Add["p50"] == 0 || got.RemovedMS["p50"] == 0 {
		t.Fatalf("%v: %s", err, text)
	}
	for _, field := range []string{"tenants", "handlers", "threads", "rps", "p50_ms", "p99_ms", "baseline_rps", "cpu_us"} {
		if _, ok := got.Cells[3][field]; !ok {
			t.Errorf("%s: %v", field, got.Cells[3])
		}
	}
	if described := result.Report(); len(described.Tables[0].Rows) != 4 {
		t.Errorf("%+v", described)
	}
}
