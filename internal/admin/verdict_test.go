package admin

import (
	"strings"
	"testing"

	"klatch/cluster"
)

func TestAdviceNamesEveryFailedNode(t *testing.T) {
	got := judge([]Node{{Member: cluster.Member{Name: "n1"}}, {Member: cluster.Member{Name: "n3"}}}).Problems
	const want = "run klatch members remove n1; klatch members remove n3"
	if len(got) != 1 || !strings.HasSuffix(got[0].Text, want) {
		t.Errorf("problems = %v, want one that ends with %q", got, want)
	}
}
