package keyring

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"klatch/internal/secret"
)

const (
	oldOne = "0000aaaa11112222"
	newOne = "0000bbbb33334444"
)

func TestChangeCheckRejectsInvalid(t *testing.T) {
	for name, c := range map[string]Change{
		"no step":                 {},
		"another step":            {Step: "replace", Fingerprint: oldOne},
		"no secret":               {Step: Install},
		"a short secret":          {Step: Install, Secret: "c2hvcnQ="},
		"no fingerprint":          {Step: Use},
		"too short a fingerprint": {Step: Remove, Fingerprint: oldOne[:5]},
	} {
		if err := c.check(); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: check() = %v, want ErrInvalid", name, err)
		}
	}
}

func TestChangeApply(t *testing.T) {
	a, b, c := secret.New(), secret.New(), secret.New()
	all := []secret.Secret{a, b, c}
	many := slices.Repeat(all, 3)[:maxSecrets]
	for name, tt := range map[string]struct {
		change       Change
		before, want []secret.Secret // want is nil if the change must be refused
	}{
		"install":             {Change{Step: Install, Secret: c.Encode()}, all[:2], all},
		"install again":       {Change{Step: Install, Secret: b.Encode()}, all, all},
		"install too many":    {Change{Step: Install, Secret: secret.New().Encode()}, many, nil},
		"use":                 {Change{Step: Use, Fingerprint: b.Fingerprint()}, all, []secret.Secret{b, a, c}},
		"use again":           {Change{Step: Use, Fingerprint: a.Fingerprint()}, all, all},
		"use an unknown one":  {Change{Step: Use, Fingerprint: c.Fingerprint()}, all[:2], nil},
		"remove":              {Change{Step: Remove, Fingerprint: b.Fingerprint()}, all, []secret.Secret{a, c}},
		"remove again":        {Change{Step: Remove, Fingerprint: c.Fingerprint()}, all[:2], all[:2]},
		"remove the used one": {Change{Step: Remove, Fingerprint: a.Fingerprint()}, all, nil},
	} {
		before := slices.Clone(tt.before)
		got, err := tt.change.apply(tt.before)
		if !slices.Equal(got, tt.want) || errors.Is(err, ErrInvalid) != (tt.want == nil) {
			t.Errorf("%s: apply() = %v, %v, want %v", name, got, err, tt.want)
		}
		if !slices.Equal(tt.before, before) {
			t.Errorf("%s: apply() modified its argument, want it unchanged", name)
		}
	}
}

func TestResolveFingerprintNeedsUniquePrefix(t *testing.T) {
	nodes := []Node{
		{Name: "n1", Secrets: []string{oldOne, newOne}, Saved: []string{oldOne}},
		{Name: "n2", Secrets: []string{oldOne}, Saved: []string{oldOne}},
		{Name: "n3", Problem: "unreachable"},
	}
	for part, want := range map[string]string{oldOne: oldOne, "0000AA": oldOne, "0000bbbb": newOne, "0000": "",
		"ffffff": ""} {
		got, err := resolveFingerprint(part, nodes)
		if got != want || (err == nil) != (want != "") {
			t.Errorf("resolveFingerprint(%q) = %q, %v, want %q", part, got, err, want)
		}
	}
}

func TestChangeGuardNamesLockedOutNode(t *testing.T) {
	both := []string{oldOne, newOne}
	whole := Node{Name: "n1", Secrets: both, Saved: both}
	turned := Node{Name: "n1", Secrets: []string{newOne, oldOne}, Saved: []string{newOne, oldOne}}
	use, remove := Change{Step: Use, Fingerprint: newOne}, Change{Step: Remove, Fingerprint: oldOne}
	for name, tt := range map[string]struct {
		change Change
		nodes  []Node
		unseen []string
		says   string // error substring; empty if the change is allowed
	}{
		"install is harmless":   {Change{Step: Install}, []Node{whole}, []string{"n9"}, ""},
		"all have the secret":   {use, []Node{whole, whole}, nil, ""},
		"a node is unreachable": {use, []Node{whole}, []string{"n9"}, "klatch members remove n9"},
		"a node times out": {
			use, []Node{whole, {Name: "n2", Problem: "timeout"}}, nil, "secrets of n2 are not known: timeout",
		},
		"a node lacks the secret": {
			use, []Node{whole, {Name: "n2", Secrets: both[:1], Saved: both}}, nil, "n2 does not have the secret",
		},
		"a file lacks the secret": {
			use, []Node{whole, {Name: "n2", Secrets: both, Saved: both[:1]}}, nil, "secret file of n2 lacks",
		},
		"a store has not restarted": {
			use, []Node{whole, {Name: "n2", Secrets: both, Saved: both, Restarting: true}}, nil,
			"store on n2 has not restarted",
		},
		"all use another one": {remove, []Node{turned, turned}, nil, ""},
		"its file may be ahead": {
			remove, []Node{turned, {Name: "n2", Secrets: turned.Secrets, Saved: []string{newOne}}}, nil, "",
		},
		"a node uses the secret": {
			remove, []Node{turned, {Name: "n2", Secrets: both, Saved: turned.Saved}}, nil, "n2 uses this secret",
		},
		"a file begins with another": {
			remove, []Node{turned, {Name: "n2", Secrets: turned.Secrets, Saved: both}}, nil,
			"secret file of n2 does not begin with",
		},
		"a file cannot be read": {
			remove, []Node{turned, {Name: "n2", Secrets: turned.Secrets}}, nil, "secret file of n2 does not begin with",
		},
	} {
		err := tt.change.guard(tt.nodes, tt.unseen)
		switch {
		case tt.says == "" && err != nil:
			t.Errorf("%s: guard() = %v, want nil", name, err)
		case tt.says != "" && (!errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), tt.says)):
			t.Errorf("%s: guard() = %v, want ErrRefused with %q", name, err, tt.says)
		}
	}
}
