package embedded

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// alarms returns the alarms of members whose files have reached the quota. While there is one, etcd takes only deletes.
func (m *member) alarms() []*etcdserverpb.AlarmMember {
	var full []*etcdserverpb.AlarmMember
	for _, alarm := range m.etcd.Server.Alarms() {
		if alarm.Alarm == etcdserverpb.AlarmType_NOSPACE {
			full = append(full, alarm)
		}
	}
	return full
}

// reclaimSpace does the next step so that etcd takes writes again. It is called at each interval while there are alarms. First the leader
// removes all old revisions. Then each member makes its file smaller. It does not wait for the others, because no save succeeds until all
// have done it. Last, the leader ends the alarms. If the records themselves are too large, this happens after enough have expired.
func (u *maintenance) reclaimSpace(ctx context.Context, alarms []*etcdserverpb.AlarmMember, status *clientv3.StatusResponse, leads bool) error {
	if leads {
		_, err := u.member.client.Compact(ctx, status.Header.Revision, clientv3.WithCompactPhysical())
		if err != nil && !errors.Is(err, rpctypes.ErrCompacted) {
			return err
		}
	}
	data := u.member.etcd.Server.Backend()
	if data.Size()-data.SizeInUse() >= worthwhile {
		return u.member.etcd.Server.Defragment()
	}
	if !leads {
		return nil
	}
	u.room.used.Store(data.SizeInUse())
	if data.Size() > quota-worthwhile {
		return nil
	}
	for _, alarm := range alarms {
		if _, err := u.member.client.AlarmDisarm(ctx, (*clientv3.AlarmMember)(alarm)); err != nil {
			return err
		}
	}
	return nil
}
