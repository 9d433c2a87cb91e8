package fake

import (
	"context"

	"klatch/proto"
)

// Publisher replaces the cluster bus. The zero value discards all notifications, like a node without peers.
type Publisher struct {
	// Deliver, if set, is called synchronously with each notification. It records the notification or applies it to
	// peers.
	Deliver func(proto.Notification)
	// Unconfirmed lists the peers that never acknowledge a notification.
	Unconfirmed []string
}

// Publish delivers the notifications in order.
func (p Publisher) Publish(notifications ...proto.Notification) {
	if p.Deliver == nil {
		return
	}
	for _, notification := range notifications {
		p.Deliver(notification)
	}
}

// Flush does nothing, because Publish delivers at once.
func (Publisher) Flush() {}

// Settle does nothing, like Flush.
func (Publisher) Settle(context.Context) error { return nil }

// Confirm delivers the notifications and returns p.Unconfirmed.
func (p Publisher) Confirm(_ context.Context, notifications ...proto.Notification) []string {
	p.Publish(notifications...)
	return p.Unconfirmed
}
