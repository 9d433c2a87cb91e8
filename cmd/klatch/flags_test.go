package main

import (
	"regexp"
	"testing"

	"github.com/spf13/pflag"

	"klatch/server"
)

func TestServeHelpListsEachSettingOnce(t *testing.T) {
	help, err := run(t, "serve", "--help")
	if err != nil {
		t.Fatal(err)
	}
	newServe(server.Options{}).Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		if n := len(regexp.MustCompile(`(?m)^ +(-\w, )?--`+regexp.QuoteMeta(f.Name)+`[ \[]`).FindAllString(help,
			-1)); n != 1 {
			t.Errorf("--%s appears %d times in the help, want 1", f.Name, n)
		}
	})
}
