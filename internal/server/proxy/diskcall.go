package proxy

import "time"

const (
	// diskTimeout bounds the wait for a lookup or a removal in the disk tier.
	diskTimeout = 2 * time.Second
	// maxOverdue is the number of calls past diskTimeout at which the disk is skipped. Each blocks a thread.
	maxOverdue = 16
)

// callDisk returns the result of call, or nil if that takes longer than diskTimeout or the disk is skipped. File system
// calls cannot be canceled, so call may outlive callDisk.
func (p *Proxy) callDisk(call func() *object) *object {
	result, abandoned := make(chan *object), make(chan struct{})
	started := p.disk.overdue.Load() < maxOverdue && p.tasks.Go(func() {
		select {
		case result <- call():
		case <-abandoned:
			p.disk.overdue.Add(-1)
		}
	})
	if !started {
		return nil
	}
	select {
	case o := <-result:
		return o
	case <-time.After(diskTimeout):
		p.disk.overdue.Add(1)
		close(abandoned)
		p.opts.Logger.Warn("the disk cache is not responding; requests go to peers or the origin")
		return nil
	}
}
