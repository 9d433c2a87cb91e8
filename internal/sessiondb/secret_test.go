package sessiondb

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

func TestSecretPrintsMasked(t *testing.T) {
	n := newNodes(t, nil)
	defer n.close()
	s := n.create(0, nil)
	shown := []string{fmt.Errorf("loading %v: %w", s, rules.ErrGone).Error()}
	for _, v := range []any{s, s.view.Secret, s.Token(), Draft{Secret: s.view.Secret}} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x"} {
			shown = append(shown, fmt.Sprintf(verb, v))
		}
		text, err := json.Marshal(v)
		if err != nil {
			t.Error(err)
		}
		shown = append(shown, string(text))
	}
	for _, text := range shown {
		secret := string(s.view.Secret)
		if strings.Contains(text, secret) || strings.Contains(text, fmt.Sprintf("%x", secret)) {
			t.Errorf("%s shows the secret", text)
		}
	}
}

func TestRotateRequiresSecret(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		made := n.create(0, nil)
		s, err := n.all[1].Load(t.Context(), made.ID(), LoadOptions{})
		if err != nil {
			t.Fatal(err)
		}
		_, err = n.all[1].Rotate(t.Context(), s, Login{})
		if !errors.Is(err, rules.ErrInvalid) || s.Token().Secret != "" {
			t.Errorf("error %v, want ErrInvalid, and no secret", err)
		}
		if s.Authenticate(Secret(made.ID())) || s.Token().Secret != "" {
			t.Error("Authenticate() accepted the ID as the secret")
		}
		if !s.Authenticate(made.view.Secret) {
			t.Fatal("Authenticate() rejected the secret")
		}
		n.rotate(1, s)
	})
}

func BenchmarkSecretID(b *testing.B) {
	secret := Secret(strings.Repeat("a", idChars))
	var key proto.Key
	b.ReportAllocs()
	for b.Loop() {
		key.ID = secret.ID()
	}
}
