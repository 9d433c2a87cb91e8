package config

import (
	"strings"
	"testing"
)

func TestHostsOfAnyLengthGetDistinctNames(t *testing.T) {
	hosts := map[string]string{}
	for length := 1; length <= 63; length++ {
		for position := range length {
			host := strings.Repeat("a", position) + "b" + strings.Repeat("a", length-position-1)
			name := nameOfHost(host)
			if !nodeNamePattern.MatchString(name) || nameOfHost(name) != name {
				t.Errorf("nameOfHost(%s) = %s, want a valid name that maps to itself", host, name)
			}
			if other, taken := hosts[name]; taken {
				t.Errorf("%s and %s are both named %s, want distinct names", host, other, name)
			}
			hosts[name] = host
		}
	}
}
