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

	"klatch/store/couchbase/internal/direct"
)

// This file checks at startup what docs/operations/couchbase.md requires of the bucket and the user.

var errEphemeral = fmt.Errorf("%w: the bucket is ephemeral, so a restart would lose all sessions: "+
	"create a bucket of the type couchbase", ErrMisconfigured)

// verify checks the collection, the user's privileges and the bucket's type on one server of m, and returns the ID of
// the collection. It changes no document.
func (s *Store) verify(
	ctx context.Context, conn *direct.Conn, agent *gocbcore.Agent, m clusterMap, server int,
) (uint32, error) {
	manifestUID, err := verifyConfig(ctx, conn, agent)
	if err != nil {
		return 0, err
	}
	collection, err := s.opts.findCollection(ctx, conn, manifestUID)
	if errors.Is(err, errNoCollection) {
		err = s.createCollection(ctx, restClient{agent, s.opts, server})
		return 0, cmp.Or(err, errLoading) // it takes a moment to reach the servers
	}
	if err != nil {
		return 0, err
	}
	if err := m.checkWarm(ctx, conn, server, collection); err != nil {
		return 0, err
	}
	return collection, m.verifyWrites(ctx, conn, server, collection)
}

// verifyWrites checks that the user may write, and that the bucket has a disk.
func (m clusterMap) verifyWrites(ctx context.Context, conn *direct.Conn, server int, collection uint32) error {
	key, ok := m.keyOn(server)
	if !ok {
		return nil // the server has just been added
	}
	for _, command := range []memd.CmdCode{memd.CmdReplace, memd.CmdDelete} {
		_, err := conn.Do(ctx, m.trialWrite(command, collection, key))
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
func (o Options) findCollection(ctx context.Context, conn *direct.Conn, current uint64) (id uint32, err error) {
	var manifest gocbcore.Manifest
	if err := readJSON(ctx, conn, memd.CmdCollectionsGetManifest, &manifest); err != nil {
		return 0, err
	}
	for _, scope := range manifest.Scopes {
		for _, collection := range scope.Collections {
			if scope.Name == o.Scope && collection.Name == o.Collection {
				return collection.UID, nil
			}
		}
	}
	if manifest.UID < current {
		return 0, errLoading
	}
	return 0, errNoCollection
}

func readJSON(ctx context.Context, conn *direct.Conn, command memd.CmdCode, into any) error {
	response, err := conn.Do(ctx, memd.Packet{Command: command})
	if err != nil {
		return err
	}
	return json.Unmarshal(response.Value, into)
}

// createCollection creates the scope and the collection, unless another node has just done so.
func (s *Store) createCollection(ctx context.Context, api restClient) error {
	if s.opts.Collection == DefaultName { // it cannot be created
		return fmt.Errorf("%w: the user has no access to the default collection: "+
			"set scope and collection in the URL, or %s", ErrMisconfigured, s.opts.roleAdvice())
	}
	scopes := api.bucketPath() + "/scopes"
	// A user who may manage only this scope is denied here. If the scope is missing, the next call fails too.
	_ = api.create(ctx, scopes, s.opts.Scope)
	err := api.create(ctx, scopes+"/"+url.PathEscape(s.opts.Scope)+"/collections", s.opts.Collection)
	if err != nil && strings.Contains(err.Error(), "already exists") { // the status is that of any bad request
		return errNoCollection // either it is new, or the user may create it but not read it
	}
	if ctx.Err() != nil { // the next attempt may succeed
		return errNoCollection
	}
	if err != nil {
		return fmt.Errorf("%w: %w, and creating it failed (%w)", ErrMisconfigured, errNoCollection, err)
	}
	return nil
}
