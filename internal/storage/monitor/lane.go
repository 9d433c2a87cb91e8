package monitor

import "context"

// Lane separates operations of the same tenant and kind of record in admission control, so that a flood in one lane
// sheds nothing in another.
type Lane uint8

const (
	// DefaultLane is for all other operations.
	DefaultLane Lane = iota
	// ReleaseLane is for operations that free resources or finish earlier work: deletes, evictions, and the renewal and
	// release of locks. It is the default of [Store.Delete].
	ReleaseLane
	// SessionLane is for the records of a cache that hold sessions and their locks.
	SessionLane
	// BackgroundLane is for work that no request waits for.
	BackgroundLane
	// LogoutLane is for all reads and writes of a request that ends sessions.
	LogoutLane
)

type laneKey struct{}

// WithLane returns a context whose store operations use the lane, unless ctx already has one. The outermost caller
// knows best what an operation is for.
func WithLane(ctx context.Context, lane Lane) context.Context {
	if lane == DefaultLane || LaneOf(ctx) != DefaultLane {
		return ctx
	}
	return context.WithValue(ctx, laneKey{}, lane)
}

// ForLogout returns the context for the reads that precede a logout, so that no other traffic can shed them. The
// methods that end sessions use it by themselves.
func ForLogout(ctx context.Context) context.Context { return WithLane(ctx, LogoutLane) }

// LaneOf returns the lane of a context.
func LaneOf(ctx context.Context) Lane {
	lane, _ := ctx.Value(laneKey{}).(Lane)
	return lane
}
