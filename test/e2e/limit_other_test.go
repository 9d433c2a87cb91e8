//go:build e2e && !linux

package e2e

import "errors"

func limitFiles(int, int) error { return errors.ErrUnsupported }
