package encryption

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"klatch/internal/secret"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

var (
	cart = proto.NewKey("t", proto.KindDocument, "cart")
	tea  = []byte("a pound of tea")
)

func newKeys(t testing.TB) Keys {
	t.Helper()
	keys, err := Parse([]byte("# a comment\n" + secret.New().Encode() + " # of today\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestDecryptRequiresMatchingKeyAndRecord(t *testing.T) {
	keys := newKeys(t)
	stored := keys.Encrypt(cart, tea)
	if bytes.Contains(stored, tea) || bytes.Equal(stored, keys.Encrypt(cart, tea)) {
		t.Errorf("Encrypt = %q, want a randomized ciphertext", stored)
	}
	for name, c := range map[string]struct {
		keys   Keys
		record proto.Key
		stored []byte
		want   error
	}{
		"an older key":       {append(newKeys(t), keys...), cart, stored, nil},
		"another key":        {newKeys(t), cart, stored, ErrNoKey},
		"no key":             {Off(), cart, stored, ErrNoKey},
		"injected plaintext": {keys, cart, tea, ErrNoKey},
		"another tenant":     {keys, proto.NewKey("u", proto.KindDocument, "cart"), stored, store.ErrCorrupt},
		"a changed value":    {keys, cart, stored[:len(stored)-1], store.ErrCorrupt},
	} {
		if got, err := c.keys.Decrypt(c.record, c.stored); !errors.Is(err, c.want) ||
			bytes.Equal(got, tea) != (c.want == nil) {
			t.Errorf("%s: Decrypt = %q, %v, want error %v", name, got, err, c.want)
		}
	}
	if _, err := proto.Decode(cart, stored); !errors.Is(err, proto.ErrSchema) {
		t.Errorf("Check(encrypted value) = %v, want ErrSchema", err)
	}
}

func TestSavedCachesAreEncrypted(t *testing.T) {
	if stored := newKeys(t).Encrypt(proto.SavedCacheKey(cart.Tenant, 0), tea); bytes.Contains(stored, tea) {
		t.Errorf("Encrypt = %q, want a ciphertext", stored)
	}
}

func TestParseErrorOmitsInput(t *testing.T) {
	for _, text := range []string{"", "# hunter2", "none\nhunter2"} {
		if _, err := Parse([]byte(text)); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Parse(%q) = %v, want an error that omits the input", text, err)
		}
	}
}

func TestStoreEncryptsTransactAndList(t *testing.T) {
	below, keys := memory.New(memory.Options{}), newKeys(t)
	defer below.Close()
	s := Store{below, func() Keys { return keys }}
	changes := []store.Change{
		{Verb: store.Put, Key: cart, Value: tea, PutOptions: store.PutOptions{TTL: store.Forever}},
	}
	for range 2 { // callers retry the same changes after a lost reply
		if _, err := s.Transact(t.Context(), changes); err != nil {
			t.Fatal(err)
		}
	}
	var listed []byte
	err := store.List(t.Context(), s, cart, func(_ proto.Key, r store.Record) error { listed = r.Value; return nil })
	if err != nil || !bytes.Equal(listed, tea) {
		t.Errorf("List = %q, %v, want the plaintext", listed, err)
	}
	keys = Off()
	if _, err := s.Get(t.Context(), cart); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Get without the key = %v, want ErrUnavailable", err)
	}
	err = store.List(t.Context(), s, cart, func(proto.Key, store.Record) error { return nil })
	if _, refused := errors.AsType[*store.RefusedError](err); !refused || !errors.Is(err, ErrNoKey) {
		t.Errorf("List without the key = %v, want a RefusedError for ErrNoKey", err)
	}
}

func FuzzDecrypt(f *testing.F) {
	keys := newKeys(f)
	f.Add(keys.Encrypt(cart, tea))
	f.Add([]byte(marker))
	f.Fuzz(func(t *testing.T, stored []byte) {
		if got, err := keys.Decrypt(cart, stored); err == nil && !bytes.Equal(got, tea) {
			t.Errorf("Decrypt = %q, want an error or the original value", got)
		}
	})
}

func BenchmarkEncrypt1KiB(b *testing.B) {
	keys, value := newKeys(b), make([]byte, 1<<10)
	b.ReportAllocs()
	for b.Loop() {
		keys.Encrypt(cart, value)
	}
}
