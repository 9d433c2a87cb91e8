//go:build e2e && linux

package lifecycle

import (
	"errors"
	"time"
)

const (
	// writtenOff is an absence after which the peers consider a node dead, and trust their caches again.
	writtenOff = 25 * time.Second
	// forgotten is one after which they have also removed its name from the store.
	forgotten = 80 * time.Second
)

// briefReturn is a script that runs returnBriefly.
func (s *site) briefReturn() {
	s.boot()
	s.returnBriefly(writtenOff)
	s.settle()
}

// returnBriefly takes a server away from its peers and the store. The server then regains the store, deletes a record
// that its peers have cached, and is killed.
func (s *site) returnBriefly(absence time.Duration) {
	victim, others := s.victim()
	api := pick(s, churnAPIs...)
	var id string
	s.await("a record to delete", func() (err error) {
		id, err = api.create(victim.process)
		return err
	})
	regainStore := s.takeAway(victim, others)
	s.sleep(absence + time.Duration(s.random.Int64N(int64(time.Second))))
	for _, m := range others {
		_ = api.read(m.process, id) // may fail if the victim holds a lock on the SQLite file
	}
	regainStore()
	s.await("a write on "+victim.name, func() error { return api.remove(victim.process, id) })
	s.kill(victim)

	s.sleep(stalenessBound)
	for _, m := range others {
		s.await("a read on "+m.name, func() error {
			err := api.read(m.process, id)
			if errors.Is(err, errNotFound) {
				return nil
			}
			if err == nil {
				s.violation("%s on %s is not final: %s serves %s", api.name, victim, m, id)
			}
			return err
		})
	}
	s.stopDropping()
	s.start(victim) // not earlier, because a restart makes the peers revalidate their caches
}

// takeAway makes a server lose its peers and the store.
func (s *site) takeAway(victim *machine, others []*machine) (regainStore func()) {
	s.isolate(victim, others)
	switch s.kind {
	case onCluster: // the store shares its port with gossip
		return s.heal
	case onSQLite:
		return s.pause(victim)
	}
	s.logf("the store refuses the connections of %s", victim)
	rules := "add table inet store\n" +
		"add chain inet store input { type filter hook input priority 0; }\n" +
		"add rule inet store input tcp dport " + s.storePorts() + " reject with tcp reset\n"
	victim.net.Command(s.t, rules, "nft", "-f", "-")
	return func() { victim.net.Command(s.t, "", "nft", "delete table inet store") }
}
