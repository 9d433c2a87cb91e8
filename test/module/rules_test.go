package module

import (
	"go/ast"
	"go/types"
	"path"
	"slices"
	"testing"
)

const sessionRules = "internal/sessiondb/rules"

// pure lists all that the session rules may import. None of it reaches a store, a peer, a file or a random number.
var pure = []string{
	"proto", "internal/sessiondb/races", "github.com/tidwall/gjson",
	"bytes", "cmp", "crypto/sha256", "crypto/subtle", "encoding/base64", "encoding/binary", "encoding/json", "errors",
	"fmt", "hash/fnv", "iter", "maps", "math", "reflect", "slices", "strconv", "strings", "sync/atomic", "time",
	"unicode/utf8",
}

// impure lists the functions of those packages that read the clock, wait or print.
var impure = []string{
	"time.Now", "time.Since", "time.Until", "time.Sleep", "time.After", "time.AfterFunc", "time.NewTimer",
	"time.Tick", "time.NewTicker", "fmt.Print", "fmt.Printf", "fmt.Println",
}

func TestSessionRulesImportNoIO(t *testing.T) {
	for e, file := range imports(t, isProduct) {
		if slices.Contains(pure, e.to) {
			continue
		}
		doesIO := row(e.to) >= 0 || closest(e.to, []string{"context", "net", "os", "syscall"}) != ""
		switch {
		case under(e.from, sessionRules):
			t.Errorf("%s imports %s, want only pure packages; let sessiondb pass what the rule needs", file, e.to)
		case slices.Contains(pure, e.from) && doesIO:
			t.Errorf("%s imports %s, want no I/O in a package that the session rules import", file, e.to)
		}
	}
}

func TestSessionRulesReadNoClock(t *testing.T) {
	isRule := func(file string) bool { return isProduct(file) && under(path.Dir(file), sessionRules) }
	for name, file := range parseFiles(t, isRule, 0) {
		for node := range ast.Preorder(file) {
			selector, ok := node.(*ast.SelectorExpr)
			if ok && slices.Contains(impure, types.ExprString(selector)) {
				t.Errorf("%s uses %s, want only its arguments", name, types.ExprString(selector))
			}
		}
	}
}
