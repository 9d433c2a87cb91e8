//go:build !linux

package sqlite

import "os"

// Without Linux's open file description locks, Open relies on file contents alone. See hold_linux.go.

func hold(*os.File)         {}
func release(*os.File)      {}
func isHeld(string) bool    { return false }
func mayBeOpen(string) bool { return true }
