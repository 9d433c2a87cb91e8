package proto

import (
	"errors"
	"reflect"
	"testing"
)

func sampleTenant() *Tenant {
	return &Tenant{
		Name: "shop", Made: 40, Version: 42, State: TenantRemoved,
		Hosts:    []string{"shop.example.com", "*.shop.example.com"},
		Settings: map[string]string{"session.idle": "5m", "of.a.later.release": "x"},
	}
}

func sampleTenantLog() *TenantLog {
	return (&TenantLog{Compacted: 30}).With(42, 7, sampleTenant())
}

func TestTenantRecordsRoundTrip(t *testing.T) {
	log := sampleTenantLog()
	if got, err := DecodeTenantLog(log.Encode()); err != nil || !reflect.DeepEqual(got, log) {
		t.Errorf("got %+v, %v, want %+v", got, err, log)
	}
	shard := &TenantShard{Through: 42, Tenants: []*Tenant{sampleTenant(), sampleTenant()}}
	if got, err := DecodeTenantShard(shard.Encode()); err != nil || !reflect.DeepEqual(got, shard) {
		t.Errorf("got %+v, %v, want %+v", got, err, shard)
	}
	whole := shard.Encode()
	for n := range whole {
		if _, err := DecodeTenantShard(whole[:n]); !errors.Is(err, ErrCorrupt) {
			t.Errorf("the first %d bytes: error %v", n, err)
		}
	}
}

func TestTenantPreservesUnknownFields(t *testing.T) {
	later := sampleTenant()
	later.newer = &NewerElements{2, []byte{0xa1, 'x', 0x07}} // encodes "x", 7
	got, err := decodeTenant(later.Encode())
	if err != nil || !reflect.DeepEqual(got, later) {
		t.Errorf("got %+v, %v, want %+v", got, err, later)
	}
}

func TestTenantSpaceIsUnique(t *testing.T) {
	first, second := &Tenant{Name: "shop", Made: 40}, &Tenant{Name: "shop", Made: 41}
	if first.Space() == second.Space() {
		t.Errorf("Space() = %q for both tenants, want different spaces", first.Space())
	}
	longest := &Tenant{Name: string(make([]byte, 63)), Made: MaxVersion}
	if n := len(longest.Space()); n > MaxTenantBytes {
		t.Errorf("a space may have %d bytes, the longest has %d", MaxTenantBytes, n)
	}
}

func FuzzDecodeTenantLog(f *testing.F) {
	f.Add(sampleTenantLog().Encode())
	f.Add((&TenantLog{}).Encode())
	f.Fuzz(func(t *testing.T, p []byte) {
		log, err := DecodeTenantLog(p)
		if err != nil {
			if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrSchema) {
				t.Errorf("error %v is neither ErrCorrupt nor ErrSchema", err)
			}
			return
		}
		if again, err := DecodeTenantLog(log.Encode()); err != nil || !reflect.DeepEqual(again, log) {
			t.Errorf("got %+v, %v, want %+v", again, err, log)
		}
	})
}
