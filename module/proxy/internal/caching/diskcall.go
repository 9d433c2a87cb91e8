package caching

import "time"

const (
	// diskTimeout bounds the wait for a lookup or a removal in the disk tier.
	diskTimeout = 2 * time.Second
	// maxOverdue is the number of calls past diskTimeout at which the disk is skipped. Each blocks a thread.
	maxOverdue = 16
)

// call returns the result of do, or nil if that takes longer than diskTimeout or the disk is skipped. File system
// calls cannot be canceled, so do may still be running afterwards.
func (d *diskTier) call(do func() *object) *object {
	result, abandoned := make(chan *object), make(chan struct{})
	started := d.overdue.Load() < maxOverdue && d.tasks.Go(func() {
		select {
		case result <- do():
		case <-abandoned:
			d.overdue.Add(-1)
		}
	})
	if !started {
		return nil
	}
	select {
	case o := <-result:
		return o
	case <-time.After(diskTimeout):
		d.overdue.Add(1)
		close(abandoned)
		d.logger.Warn("the disk cache is not responding; requests go to peers or the origin")
		return nil
	}
}
