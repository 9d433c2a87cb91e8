package cache

import (
	"math"
	"math/rand/v2"
	"slices"
)

const (
	kib = 1 << 10
	mib = 1 << 20

	maxObject = 16 * mib
)

// class is a kind of object. Its size is fixed bytes plus a log-normal number of bytes with the given mean.
type class struct {
	share       float64 // of the workload's objects
	fixed, mean float64
	uncacheable bool
}

// workloads has the classes of objects that each workload consists of.
var workloads = map[string][]class{
	"best-effort": {{0.8, 0, 13 * kib, false}, {0.2, 0, 13 * kib, true}},
	"html":        {{1, 0, 8 * kib, false}},
	"image":       {{1, 0, 16 * kib, false}},
	"download":    {{1, mib, mib, false}},
	"mixed":       {{0.65, 0, 16 * kib, false}, {0.345, 0, 8 * kib, false}, {0.005, mib, mib, false}},

	// With few objects, these two show the cost of a hit.
	"1k":  {{1, kib, 0, false}},
	"64k": {{1, 64 * kib, 0, false}},
}

var defaultWorkloads = []string{"best-effort", "html", "image", "download", "mixed"}

type object struct {
	size        int64
	uncacheable bool
}

// catalog returns objects of a workload whose sizes add up to at least bytes. It is deterministic for a given seed.
func catalog(workload string, bytes int64, seed uint64) (objects []object) {
	random, classes := rand.New(rand.NewPCG(seed, 0)), workloads[workload]
	shares := newDistribution(len(classes), func(i int) float64 { return classes[i].share })
	for bytes > 0 {
		c := classes[shares.draw(random)]
		// The logarithm has the variance ln(1 + (deviation/mean)²), which is ln 2.
		size := c.fixed + c.mean*math.Exp(math.Sqrt(math.Ln2)*random.NormFloat64()-math.Ln2/2)
		o := object{min(max(int64(size), 1), maxObject), c.uncacheable}
		objects = append(objects, o)
		bytes -= o.size
	}
	return objects
}

// distribution is a discrete probability distribution, as cumulative weights.
type distribution []float64

func newDistribution(n int, weight func(i int) float64) (d distribution) {
	sum := 0.0
	for i := range n {
		sum += weight(i)
		d = append(d, sum)
	}
	return d
}

// zipf follows Zipf's law. Unlike rand.Zipf, it supports exponents up to 1.
func zipf(n int, exponent float64) distribution {
	return newDistribution(n, func(i int) float64 { return math.Pow(float64(i+1), -exponent) })
}

func (d distribution) draw(random *rand.Rand) int {
	i, _ := slices.BinarySearch(d, random.Float64()*d[len(d)-1])
	return i
}
