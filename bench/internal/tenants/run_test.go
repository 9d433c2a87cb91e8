package tenants

import (
	"encoding/json"
	"math"
	"math/rand/v2"
	"testing"

	"klatch/internal/loadgen"
	"klatch/internal/testkit"
)

func TestRunJSONFields(t *testing.T) {
	testkit.Integration(t)
	o := Options{Tenants: []int{1, 20}, Handlers: []int{0, 3}, Threads: []int{2}, Time: timeSlice, Changes: 2}
	result, err := loadgen.Run(t.Context(), t.Logf, o.Measure)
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
	err = json.Unmarshal(text, &got)
	if err != nil || len(got.Cells) != 4 || got.Add["p50"] == 0 || got.RemovedMS["p50"] == 0 {
		t.Fatalf("got %v, %s; want 4 cells and both propagation times", err, text)
	}
	for _, field := range []string{
		"tenants", "handlers", "threads", "rps", "p50_ms", "p99_ms", "baseline_rps", "cpu_us",
		"ratio", "ratio_low", "ratio_high",
	} {
		if _, ok := got.Cells[3][field]; !ok {
			t.Errorf("field %s is missing from %v", field, got.Cells[3])
		}
	}
	if described := result.Report(); len(described.Tables[0].Rows) != 4 {
		t.Errorf("got %d rows, want 4", len(described.Tables[0].Rows))
	}
}

func TestPairedRatioCoversTruthDespiteDrift(t *testing.T) {
	const truth, trials, pairs = 0.95, 200, 500
	random, covered := rand.New(rand.NewPCG(1, 2)), 0
	noise := func(deviation float64) float64 { return math.Exp(deviation * random.NormFloat64()) }
	for range trials {
		var a, b []float64
		for range pairs {
			speed := noise(0.5)
			a, b = append(a, truth*speed*noise(0.05)), append(b, speed*noise(0.05))
		}
		ratio, low, high := pairedRatio(a, b)
		if low > ratio || ratio > high || high-low > 0.03 {
			t.Fatalf("pairedRatio = %.3f in [%.3f, %.3f], want an interval of at most 0.03 around it", ratio, low, high)
		}
		if low <= truth && truth <= high {
			covered++
		}
	}
	if covered < trials*90/100 {
		t.Errorf("%d of %d intervals contain the true ratio, want about 95 %%", covered, trials)
	}
}
