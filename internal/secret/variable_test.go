package secret

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestVariableAcceptsSecretsAsPeopleTypeThem(t *testing.T) {
	first, generated := New(), strings.Repeat("0f", 32)
	want, err := Variable(first.Encode() + "," + generated).Load()
	if err != nil || len(want) != 2 || want[0] != first || want[1] == first {
		t.Fatalf("got %v, %v, want the secret of a file and another", want, err)
	}
	for _, format := range []string{"%s, %s", "%s\r\n%s\r\n", `"%s,%s"`, " %s %s,"} {
		if got, err := Variable(fmt.Sprintf(format, first.Encode(), generated)).Load(); !slices.Equal(got, want) {
			t.Errorf("%q: got %v, %v, want %v", format, got, err, want)
		}
	}
}

func TestVariableRefusesShortSecretsWithoutShowingThem(t *testing.T) {
	for _, v := range []Variable{" ", "hunter2", Variable(New().Encode() + ",hunter2")} {
		_, err := v.Load()
		if shown := fmt.Sprintf("%v %#v %v", v, v, err); err == nil || strings.Contains(shown, "hunter2") {
			t.Errorf("got %s, want an error without the secret", shown)
		}
	}
}
