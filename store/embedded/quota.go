package embedded

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// alarms returns the active NOSPACE alarms. While any is raised, etcd accepts only deletes.
func (m *member) alarms() []*etcdserverpb.AlarmMember {
	var full []*etcdserverpb.AlarmMember
	for _, alarm := range m.etcd.Server.Alarms() {
		if alarm.Alarm == etcdserverpb.AlarmType_NOSPACE {
			full = append(full, alarm)
		}
	}
	return full
}

// reclaimSpace takes the next step toward clearing a NOSPACE alarm, and runs once per interval while one is raised.
// First the leader compacts all old revisions. Then each member defragments, without waiting for the others, because no
// write succeeds until all have finished. Finally the leader disarms the alarms. If the live records alone are too
// large, that happens once enough of them have expired.
func (u *maintenance) reclaimSpace(
	ctx context.Context, alarms []*etcdserverpb.AlarmMember, status *clientv3.StatusResponse, leads bool,
) error {
	if leads {
		_, err := u.member.client.Compact(ctx, status.Header.Revision, clientv3.WithCompactPhysical())
		if err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
			return err
		}
	}
	data := u.member.etcd.Server.Backend()
	if data.Size()-data.SizeInUse() >= defragThreshold {
		return u.member.etcd.Server.Defragment()
	}
	if !leads {
		return nil
	}
	u.storage.used.Store(data.SizeInUse())
	if data.Size() > quota-defragThreshold {
		return nil
	}
	for _, alarm := range alarms {
		if _, err := u.member.client.AlarmDisarm(ctx, (*clientv3.AlarmMember)(alarm)); err != nil {
			return err
		}
	}
	return nil
}
