package purge

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/proto"
)

func TestEventCollapsesURLsToCommonPrefix(t *testing.T) {
	var many []string
	for i := range 100 {
		many = append(many, fmt.Sprintf("/shop/products/%d", i))
	}
	long := "/" + strings.Repeat("x", 2*maxURLBytes)
	for _, c := range []struct{ urls, want []string }{
		{many[:3], many[:3]},
		{many, []string{"/shop/products/*"}},
		{append([]string{"/shop/*"}, many...), []string{"/shop/*"}},
		{append([]string{"/"}, many...), []string{"/*"}},
		{[]string{long}, []string{long[:maxURLBytes] + "*"}},
		{nil, nil},
	} {
		if got := Event("default", proto.NewClock(time.Now), c.urls, "").URLs; !slices.Equal(got, c.want) {
			t.Errorf("Event(%.60q).URLs = %.60q, want %.60q", c.urls, got, c.want)
		}
	}
}
