package store

import (
	"context"
	"errors"
	"fmt"

	"klatch/proto"
)

// Lister is implemented by stores that can list their records. Call it through [List].
type Lister interface {
	// List calls visit, in no particular order, for every live record that has prefix's tenant and kind and whose ID
	// starts with prefix.ID. Corrupt records have an empty value. If visit returns an error, List stops and returns it.
	List(ctx context.Context, prefix proto.Key, visit func(proto.Key, Record) error) error
}

// Counter is implemented by stores that can count records without reading their values.
type Counter interface {
	// Count returns the number of records under prefix, as defined by [Lister]. It may include expired records that
	// have not been deleted yet.
	Count(ctx context.Context, prefix proto.Key) (int, error)
}

// Scanner is implemented by stores that are not a [Lister], because their listings may miss recent writes.
type Scanner interface {
	// Scans returns the store as a Lister and a [Counter] that may miss new records. Their methods return
	// errors.ErrUnsupported if the server cannot list at all.
	Scans() Store
}

// Checker is a Connector that can scan its store for corruption.
type Checker interface {
	// Check reads the whole store and calls visit for each record, with a non-nil error if the record is corrupt.
	// Corruption that cannot be attributed to a record is reported with the zero key.
	Check(ctx context.Context, visit func(key proto.Key, value []byte, corruption error)) error
}

// List lists the records of a store that is a [Lister]. For any other store it returns errors.ErrUnsupported.
func List(ctx context.Context, s Store, prefix proto.Key, visit func(proto.Key, Record) error) error {
	lister, ok := s.(Lister)
	if !ok {
		return fmt.Errorf("%w: %T cannot enumerate its records", errors.ErrUnsupported, s)
	}
	return lister.List(ctx, prefix, visit)
}
