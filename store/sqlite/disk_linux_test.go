package sqlite

import (
	"errors"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"klatch/internal/testkit/disktest"
	"klatch/proto"
	"klatch/store"
)

func TestAFullDiskRefusesWritesAndSaysWhy(t *testing.T) {
	disktest.Run(t, func(t *testing.T, disk string) {
		s, err := Open(t.Context(), Options{Path: filepath.Join(disk, "klatch.db")})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		cas, err := putInternal(s, "a", 10, store.Absent)
		if err != nil {
			t.Fatal(err)
		}
		release := disktest.Fill(t, disk)
		for range 3 {
			var refused *store.RefusedError
			_, err := putInternal(s, "a", 10, cas)
			if !errors.Is(err, store.ErrUnavailable) || errors.Is(err, store.ErrAmbiguous) || !errors.As(err, &refused) || !strings.Contains(refused.Reason, "disk of the store is full") {
				t.Errorf("a write to a full disk: %v", err)
			}
		}
		if _, err := s.Get(t.Context(), proto.NewKey("t", proto.KindSession, "a")); err != nil {
			t.Errorf("a read from a full disk: %v", err)
		}
		release()
		if _, err := putInternal(s, "a", 10, cas); err != nil {
			t.Errorf("the disk has room again: %v", err)
		}
	})
}

func TestTheStartOnAFullDiskFailsWithTheReason(t *testing.T) {
	disktest.Run(t, func(t *testing.T, disk string) {
		disktest.Fill(t, disk)
		s, err := Open(t.Context(), Options{Path: filepath.Join(disk, "klatch.db")})
		if err == nil {
			s.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "disk of the store is full") {
			t.Errorf("opened on a full disk: %v", err)
		}
	})
}

// A file system becomes read-only when the kernel finds an error in it, or when an operator mounts it so.
func TestAReadOnlyFileRefusesWritesAndSaysWhy(t *testing.T) {
	disktest.Run(t, func(t *testing.T, disk string) {
		s, err := Open(t.Context(), Options{Path: filepath.Join(disk, "klatch.db")})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for _, flags := range []uintptr{syscall.MS_BIND, syscall.MS_BIND | syscall.MS_REMOUNT | syscall.MS_RDONLY} {
			if err := syscall.Mount(disk, disk, "", flags, ""); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.writer.close(); err != nil { // the open files can still be written
			t.Fatal(err)
		}
		s.writer.tx = nil
		for range 2 {
			var refused *store.RefusedError
			if _, err := putInternal(s, "a", 10, store.Absent); !errors.As(err, &refused) || !strings.Contains(refused.Reason, "read-only") {
				t.Errorf("a write to a read-only file: %v", err)
			}
		}
		if _, err := s.Get(t.Context(), proto.NewKey("t", proto.KindSession, "a")); !errors.Is(err, store.ErrNotFound) {
			t.Errorf("a read of a read-only file: %v", err)
		}
	})
}
