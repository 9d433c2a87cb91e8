package platform

import "testing"

func TestShellQuoteQuotesOnlyIfNeeded(t *testing.T) {
	for word, want := range map[string]string{
		"--store=postgres://app@db1,db2/shop": "--store=postgres://app@db1,db2/shop",
		"":                                    "''",
		"my data/$HOME":                       "'my data/$HOME'",
		"it's":                                `'it'\''s'`,
	} {
		if got := ShellQuote(word); got != want {
			t.Errorf("ShellQuote(%q) = %s, want %s", word, got, want)
		}
	}
}
