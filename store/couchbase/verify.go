package couchbase

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/couchbase/gocbcore/v10"
	"github.com/couchbase/gocbcore/v10/memd"
	"go.uber.org/zap"

	"klatch/store/couchbase/internal/direct"
)

// This file checks at startup what docs/how-to/couchbase.md requires of the bucket and the user.

const hasMaxTTL = "the Couchbase bucket or collection has a maximum TTL, which deletes live sessions and " +
	"the cluster's own records: set it to 0"

var (
	errEphemeral = fmt.Errorf("%w: the bucket is ephemeral, so a restart would lose all sessions: "+
		"create a bucket of the type couchbase", ErrMisconfigured)
	errMaxTTL = fmt.Errorf("%w: %s", ErrMisconfigured, hasMaxTTL)
)

// verify checks the collection, the user's privileges and the bucket's type on one server of m. It changes no document.
func (s *Store) verify(ctx context.Context, conn *direct.Conn, agent *gocbcore.Agent, m clusterMap, server int) error {
	manifestUID, err := verifyConfig(ctx, conn, agent)
	if err != nil {
		return err
	}
	collection, err := s.opts.findCollection(ctx, conn, manifestUID)
	if errors.Is(err, errNoCollection) {
		return cmp.Or(s.createCollection(ctx, agent), errLoading) // it takes a moment to reach the servers
	}
	if err != nil {
		return err
	}
	if collection.MaxTTL > 0 {
		return errMaxTTL
	}
	if err := m.checkWarm(ctx, conn, server, collection.UID); err != nil {
		return err
	}
	key, ok := m.keyOn(server)
	if !ok {
		return nil // the server has just been added
	}
	for _, command := range []memd.CmdCode{memd.CmdReplace, memd.CmdDelete} {
		_, err := conn.Do(ctx, m.trialWrite(command, collection.UID, key))
		if direct.HasStatus(err, memd.StatusDurabilityInvalidLevel) {
			return errEphemeral
		}
		_, responded := errors.AsType[*direct.StatusError](err)
		if !responded || direct.HasStatus(err, memd.StatusAccessError) {
			return err
		}
	}
	return nil
}

// trialWrite returns a durable write that fails in any case, because the document does not exist. What matters is how.
func (m clusterMap) trialWrite(command memd.CmdCode, collection uint32, id string) memd.Packet {
	const flagsAndExpiryBytes = 8
	write := memd.Packet{Command: command, Key: []byte(id), Vbucket: m.vbucket(id), CollectionID: collection, Cas: 1}
	write.DurabilityLevelFrame = &memd.DurabilityLevelFrame{
		DurabilityLevel: memd.DurabilityLevelMajorityAndPersistOnMaster,
	}
	if command == memd.CmdReplace {
		write.Extras = make([]byte, flagsAndExpiryBytes)
	}
	return write
}

// verifyMap is the verifyFunc that checks only the map.
func verifyMap(ctx context.Context, conn *direct.Conn, agent *gocbcore.Agent, _ clusterMap, _ int) error {
	_, err := verifyConfig(ctx, conn, agent)
	return err
}

// verifyConfig waits until gocb's map is as new as the server's, and returns the UID of the current manifest.
func verifyConfig(ctx context.Context, conn *direct.Conn, agent *gocbcore.Agent) (manifestUID uint64, err error) {
	config, err := readConfig(ctx, conn)
	if err != nil {
		return 0, err
	}
	if err := awaitRevision(ctx, agent, config.Rev); err != nil {
		return 0, err
	}
	manifestUID, err = strconv.ParseUint(config.CollectionsManifestUID, 16, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: the bucket has no collections: use Couchbase Server 7 or later", ErrMisconfigured)
	}
	return manifestUID, nil
}

// findCollection looks the collection up in the server's manifest, which lists only what the user has access to. While
// the server starts, its manifest may be older than the one with the UID current.
func (o Options) findCollection(
	ctx context.Context, conn *direct.Conn, current uint64,
) (none gocbcore.ManifestCollection, err error) {
	var manifest gocbcore.Manifest
	if err := readJSON(ctx, conn, memd.CmdCollectionsGetManifest, &manifest); err != nil {
		return none, err
	}
	for _, scope := range manifest.Scopes {
		for _, collection := range scope.Collections {
			if scope.Name == o.Scope && collection.Name == o.Collection {
				return collection, nil
			}
		}
	}
	if manifest.UID < current {
		return none, errLoading
	}
	return none, errNoCollection
}

func readJSON(ctx context.Context, conn *direct.Conn, command memd.CmdCode, into any) error {
	response, err := conn.Do(ctx, memd.Packet{Command: command})
	if err != nil {
		return err
	}
	return json.Unmarshal(response.Value, into)
}

// createCollection creates the scope and the collection, unless another node has just done so.
func (s *Store) createCollection(ctx context.Context, agent *gocbcore.Agent) error {
	if s.opts.Collection == DefaultName { // it cannot be created
		return fmt.Errorf("%w: the user has no access to the default collection: "+
			"set scope and collection in the URL, or %s", ErrMisconfigured, s.opts.roleAdvice())
	}
	api := restClient{agent, s.opts}
	scopes := api.bucketPath() + "/scopes"
	// A user who may manage only this scope is denied here. If the scope is missing, the next call fails too.
	_ = api.create(ctx, scopes, s.opts.Scope)
	err := api.create(ctx, scopes+"/"+url.PathEscape(s.opts.Scope)+"/collections", s.opts.Collection)
	if err != nil && strings.Contains(err.Error(), "already exists") { // the status is that of any bad request
		return errNoCollection // either it is new, or the user may create it but not read it
	}
	if err != nil {
		return fmt.Errorf("%w: %w, and creating it failed (%w)", ErrMisconfigured, errNoCollection, err)
	}
	return nil
}

// verifySettings checks the settings that only the REST API reveals. It logs a warning for those that put no data at
// risk, and if it cannot read the bucket's.
func (s *Store) verifySettings(ctx context.Context, agent *gocbcore.Agent, m clusterMap) error {
	ctx, cancel := context.WithTimeout(ctx, 2*s.opts.KVTimeout) // the start does not depend on the REST API
	defer cancel()
	api := restClient{agent, s.opts}
	var bucket struct {
		EvictionPolicy string
		MaxTTL         int
	}
	switch err := api.get(ctx, api.bucketPath(), &bucket); {
	case err != nil:
		s.logger.Warn("cannot check that the bucket has full eviction and no maximum TTL", zap.Error(err))
	case bucket.MaxTTL > 0:
		return errMaxTTL
	case bucket.EvictionPolicy != "fullEviction":
		s.logger.Warn("the bucket keeps all keys in memory, and refuses writes once they fill it: " +
			"set its eviction policy to fullEviction")
	}
	if len(m.servers) == 1 {
		return nil
	}
	var failover struct{ Enabled bool }
	// No data role may read this setting, so an error is the normal result.
	if err := api.get(ctx, "/settings/autoFailover", &failover); err == nil && !failover.Enabled {
		s.logger.Warn("auto-failover is disabled, so the sessions on a failed server stay unavailable: enable it")
	}
	return nil
}
