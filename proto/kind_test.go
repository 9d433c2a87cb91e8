package proto

import "testing"

// Prometheus rejects a scrape in which two series have the same labels.
func TestKindNamesAreDistinct(t *testing.T) {
	named := map[string]Kind{}
	for kind := Kind('a'); kind <= 'z'; kind++ {
		if other, taken := named[kind.String()]; taken {
			t.Errorf("kinds %c and %c are both named %s", other, kind, kind)
		}
		named[kind.String()] = kind
	}
}

func TestDecodeRejectsCorruptRecordsOfEveryKnownFormat(t *testing.T) {
	keys := []Key{TenantLogKey("t"), NodeIndexKey("t")}
	for kind := Kind('a'); kind <= 'z'; kind++ {
		if kind.Info().Decode != nil && kind != KindNode {
			keys = append(keys, NewKey("t", kind, "a"))
		}
	}
	for _, key := range keys {
		if got, err := Decode(key, []byte("garbage")); err == nil {
			t.Errorf("Decode(%s, garbage) = %v, want an error", key.Wire(), got)
		}
	}
	if got, err := Decode(NewKey("t", 'k', "a"), []byte("garbage")); got != nil || err != nil {
		t.Errorf("Decode(unknown kind) = %v, %v, want nil, nil", got, err)
	}
}

func TestRegisterRejectsConflicts(t *testing.T) {
	for kind, info := range map[Kind]KindInfo{
		KindSession: {Name: "taken"},
		'K':         {Name: "uppercase"},
		'j':         {},
		'l':         {Name: "second", Quota: Quota{Class: SessionQuota}},
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("Register(%c, %q) returned, want a panic", kind, info.Name)
				}
			}()
			Register(kind, info)
		}()
	}
}
