package monitor

import "context"

// Lane separates operations of the same tenant and kind of record in admission control, so that a flood in one lane
// sheds nothing in another.
type Lane uint8

const (
	// DefaultLane is for all other operations.
	DefaultLane Lane = iota
	// ReleaseLane is for operations that free resources or finish earlier work: deletes, evictions, and the renewal and
	// release of locks. [Store.Delete] always uses it.
	ReleaseLane
	// SessionLane is for the records of a cache that hold sessions and their locks.
	SessionLane
	// BackgroundLane is for reads that no request waits for.
	BackgroundLane
)

type laneKey struct{}

// WithLane returns a context whose store operations use the lane.
func WithLane(ctx context.Context, lane Lane) context.Context {
	if LaneOf(ctx) == lane {
		return ctx
	}
	return context.WithValue(ctx, laneKey{}, lane)
}

// LaneOf returns the lane of a context.
func LaneOf(ctx context.Context) Lane {
	lane, _ := ctx.Value(laneKey{}).(Lane)
	return lane
}
