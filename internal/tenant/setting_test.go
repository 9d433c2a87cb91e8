package tenant

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"klatch/proto"
)

func TestLargeSettingsCauseCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newNodes(t, 1).all[0]
		settings := map[string]string{"document": strings.Repeat("x", 60<<10)}
		for i := range 5 { // far fewer than compactThreshold
			draft := Draft{Name: fmt.Sprint("t", i), Settings: settings}
			if _, err := r.Put(t.Context(), Condition{}, draft); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if left := len(r.current.Load().record().Recent); left != 0 {
			t.Errorf("the log has %d tenants, want it compacted because of their size", left)
		}
	})
}

func TestStoredSettingsOfDefaultTenantAreIgnored(t *testing.T) {
	tenants := newTable[string]()
	tenants.apply(&proto.Tenant{Name: proto.DefaultTenant, State: proto.TenantLive}, nil)
	if site := tenants.names.get(proto.DefaultTenant); site != nil {
		t.Errorf("got the tenant %+v, want none", site.Tenant)
	}
}
