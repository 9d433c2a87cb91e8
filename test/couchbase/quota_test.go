package couchbase

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"
	"go.uber.org/zap"

	"klatch/internal/record/quota"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
	"klatch/test/couchbase/cbnode"
)

func TestFullBucketIsNoSpace(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{})
	s := open(t, options(t, node, slowMachine))
	for _, status := range []memd.StatusCode{memd.StatusOutOfMemory, 0x34, 0x35, 0x36, 0x37, 0x38} {
		node.SetHook(cbnode.OnWrites(cbnode.Always(cbnode.Action{Fault: cbnode.Refuse, Status: status})))
		_, err := s.Put(t.Context(), key("k"), []byte("v"), hourly(store.Absent))
		if !errors.Is(err, store.ErrNoSpace) || errors.Is(err, store.ErrAmbiguous) {
			t.Errorf("Put() with status %#x = %v, want ErrNoSpace", uint16(status), err)
		}
	}
}

func TestScansListRecordsUnderPrefix(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{RangeScans: true})
	s := open(t, options(t, node, slowMachine))
	const records = 100
	keys := []proto.Key{
		key(strings.Repeat("long", 62)), proto.NewKey("t", proto.KindTenant, "k"), proto.NewKey("u", 's', "k"),
	}
	for i := range records - 1 {
		keys = append(keys, key(fmt.Sprint(i)))
	}
	for _, key := range keys {
		if _, err := s.Put(t.Context(), key, []byte("v"), hourly(store.Absent)); err != nil {
			t.Fatal(err)
		}
	}
	prefix, listed := proto.Key{Tenant: "t", Kind: proto.KindSession}, 0
	err := store.List(t.Context(), s.Scans(), prefix, func(_ proto.Key, r store.Record) error {
		listed += len(r.Value)
		return nil
	})
	if err != nil || listed != records {
		t.Errorf("List() = %v after %d records, want %d", err, listed, records)
	}
	if got, err := s.Scans().(store.Counter).Count(t.Context(), prefix); err != nil || got != records {
		t.Errorf("Count() = %d, %v, want %d", got, err, records)
	}
	stop, visits := errors.New("stop"), 0
	err = store.List(t.Context(), s.Scans(), prefix, func(proto.Key, store.Record) error { visits++; return stop })
	if !errors.Is(err, stop) || visits != 1 {
		t.Errorf("List() = %v after %d visits, want the error of the first", err, visits)
	}
}

// The store's Close must return too.
func TestScanOfHungServerEndsWithItsContext(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{RangeScans: true})
	s := open(t, options(t, node, slowMachine))
	if _, err := s.Put(t.Context(), key("k"), []byte("v"), hourly(store.Absent)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), maxWait)
	defer cancel()
	var hung atomic.Bool
	node.SetHook(func(r cbnode.Request) cbnode.Action {
		if r.Command != memd.CmdRangeScanContinue {
			return cbnode.Action{}
		}
		hung.Store(true)
		cancel()
		return cbnode.Action{Fault: cbnode.DropRequest}
	})
	_, err := s.Scans().(store.Counter).Count(ctx, proto.Key{Tenant: "t", Kind: proto.KindSession})
	if !errors.Is(err, store.ErrUnavailable) || !hung.Load() {
		t.Errorf("Count() = %v, want ErrUnavailable from a scan in progress", err)
	}
}

// gocbcore panics if a scan continues while one of its connections is down.
func TestScanWaitsForAllConnections(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{RangeScans: true})
	var handshakes atomic.Int32
	node.SetHook(func(r cbnode.Request) cbnode.Action {
		if r.Command == memd.CmdSelectBucket && handshakes.Add(1) > 1 {
			return cbnode.Action{Fault: cbnode.DropRequest}
		}
		return cbnode.Action{}
	})
	o := options(t, node, slowMachine)
	o.Connections = 4
	s := open(t, o)
	if _, err := s.Put(t.Context(), key("k"), []byte("v"), hourly(store.Absent)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := s.Scans().(store.Counter).Count(ctx, proto.Key{Tenant: "t", Kind: proto.KindSession})
	if sent := node.Requests(memd.CmdRangeScanContinue); !errors.Is(err, store.ErrUnavailable) || sent > 0 {
		t.Errorf("Count() = %v after %d continuations, want ErrUnavailable after none", err, sent)
	}
}

func TestQuotaAppliesIfServerHasRangeScans(t *testing.T) {
	t.Parallel()
	for scans, want := range map[bool]int{true: 10, false: 30} {
		s := open(t, options(t, startNode(t, cbnode.Options{RangeScans: scans}), slowMachine))
		meter := quota.New(quota.Options{
			Store: s.Scans(), Problems: health.New(zap.NewNop()),
			Values: func(context.Context, quota.Reclaim) (quota.Usage, error) { return quota.Usage{}, nil },
		})
		t.Cleanup(meter.Close)
		meter.SetLimits("t", "t", quota.Limits{Sessions: 10_500})
		stored := 0
		for i := range 30 {
			charge := quota.Charge{Tenant: "t", Class: quota.Sessions, New: 1000}
			err := meter.Admit(t.Context(), charge)
			if err == nil {
				_, err = s.Put(t.Context(), key(fmt.Sprint(i)), make([]byte, 997), hourly(store.Absent))
				meter.Settle(err == nil, charge)
				stored++
			}
			if err != nil && !errors.Is(err, store.ErrOverQuota) {
				t.Errorf("write %d = %v, want nil or ErrOverQuota", i, err)
			}
		}
		if stored != want {
			t.Errorf("with range scans %v: stored %d records, want %d", scans, stored, want)
		}
	}
}
