//go:build e2e && linux

package run

import "testing"

// This test is part of the gate, so it must pass on a machine of any speed.
func TestSmokeScaleToZeroAndBack(t *testing.T) {
	s := newSite(t)
	s.usePostgres()
	first := s.add(1)[0]
	v := newVisitor("ann")
	check(t, v.step(first))
	s.remove(first)
	v.audit(s.add(1)[0])
}
