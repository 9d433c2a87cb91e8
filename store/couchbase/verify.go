package couchbase

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/couchbase/gocb/v2"
	"github.com/couchbase/gocbcore/v10"
	"github.com/couchbase/gocbcore/v10/memd"
	"go.uber.org/zap"

	"klatch/store/couchbase/internal/direct"
)

// This file checks at startup what docs/how-to/couchbase.md requires of the bucket and the user.

// settingsTimeout limits how long the REST API, which klatch does not depend on, can delay the start.
const settingsTimeout = time.Second

const hasMaxTTL = "the Couchbase bucket or collection has a maximum TTL, which deletes live sessions and " +
	"the cluster's own records: set it to 0"

var (
	errEphemeral = fmt.Errorf("%w: the bucket is ephemeral, so a restart would lose all sessions: "+
		"create a bucket of the type couchbase", ErrMisconfigured)
	errMaxTTL = fmt.Errorf("%w: %s", ErrMisconfigured, hasMaxTTL)
)

// verify checks the collection, the user's privileges and the bucket's type on one server of m. It changes no document.
func (s *Store) verify(ctx context.Context, conn *direct.Conn, bucket *gocb.Bucket, m clusterMap, server int) error {
	manifestUID, err := verifyConfig(ctx, conn, m)
	if err != nil {
		return err
	}
	collection, err := s.opts.findCollection(ctx, conn, manifestUID)
	if errors.Is(err, errNoCollection) {
		return cmp.Or(s.createCollection(ctx, bucket), errLoading) // it takes a moment to reach the servers
	}
	if err != nil {
		return err
	}
	if collection.MaxTTL > 0 {
		return errMaxTTL
	}
	if err := checkWarm(ctx, conn, collection.UID); err != nil {
		return err
	}
	key, ok := m.keyOn(server)
	if !ok {
		return nil // the server has just been added
	}
	// The writes fail in any case, because the document does not exist. What matters is how.
	const flagsAndExpiryBytes = 8
	for _, write := range []memd.Packet{
		{Command: memd.CmdReplace, Extras: make([]byte, flagsAndExpiryBytes)},
		{Command: memd.CmdDelete},
	} {
		write.Key = []byte(key)
		write.Vbucket = m.vbucket(key)
		write.CollectionID = collection.UID
		write.Cas = 1
		write.DurabilityLevelFrame = &memd.DurabilityLevelFrame{
			DurabilityLevel: memd.DurabilityLevelMajorityAndPersistOnMaster,
		}
		_, err := conn.Do(ctx, write)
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

// verifyMap is the verifyFunc that checks only the map.
func verifyMap(ctx context.Context, conn *direct.Conn, _ *gocb.Bucket, m clusterMap, _ int) error {
	_, err := verifyConfig(ctx, conn, m)
	return err
}

// verifyConfig checks that the server knows no newer map than m, and returns the UID of the current manifest.
func verifyConfig(ctx context.Context, conn *direct.Conn, m clusterMap) (manifestUID uint64, err error) {
	var config struct {
		Rev                    int64
		CollectionsManifestUID string
	}
	if err := readJSON(ctx, conn, memd.CmdGetClusterConfig, &config); err != nil {
		return 0, err
	}
	if config.Rev > m.source.RevID() {
		return 0, errOutdatedMap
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
func (s *Store) createCollection(ctx context.Context, bucket *gocb.Bucket) error {
	if s.opts.Collection == DefaultName { // it cannot be created
		return fmt.Errorf("%w: the user has no access to the default collection: "+
			"set scope and collection in the URL, or %s", ErrMisconfigured, s.opts.roleAdvice())
	}
	manager := bucket.CollectionsV2()
	// A user who may manage only this scope is denied here. If the scope is missing, the next call fails too.
	_ = manager.CreateScope(s.opts.Scope, &gocb.CreateScopeOptions{Context: ctx})
	err := manager.CreateCollection(s.opts.Scope, s.opts.Collection, nil, &gocb.CreateCollectionOptions{Context: ctx})
	if errors.Is(err, gocb.ErrCollectionExists) {
		return errNoCollection // either it is new, or the user may create it but not read it
	}
	if err != nil {
		reason, _, _ := strings.Cut(err.Error(), " | ") // gocb appends its state as JSON
		return fmt.Errorf("%w: %w, and creating it failed (%s)", ErrMisconfigured, errNoCollection, reason)
	}
	return nil
}

// verifySettings checks the settings that only the REST API reveals. It logs a warning for those that put no data at
// risk, and for those that it cannot read.
func (s *Store) verifySettings(ctx context.Context, agent *gocbcore.Agent, m clusterMap) error {
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	var bucket struct {
		EvictionPolicy string
		MaxTTL         int
	}
	switch err := s.readSettings(ctx, agent, "/pools/default/buckets/"+url.PathEscape(s.opts.Bucket), &bucket); {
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
	switch err := s.readSettings(ctx, agent, "/settings/autoFailover", &failover); {
	case err != nil:
		s.logger.Warn("cannot check that auto-failover is enabled", zap.Error(err))
	case !failover.Enabled:
		s.logger.Warn("auto-failover is disabled, so the sessions on a failed server stay unavailable: enable it")
	}
	return nil
}

// readSettings decodes the response of the REST API to a GET.
func (s *Store) readSettings(ctx context.Context, agent *gocbcore.Agent, path string, into any) error {
	endpoints := agent.MgmtEps()
	if len(endpoints) == 0 {
		return gocb.ErrServiceNotAvailable
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoints[0]+path, nil)
	if err != nil {
		return err
	}
	request.SetBasicAuth(s.opts.User, s.opts.Password.Current())
	response, err := agent.HTTPClient().Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", path, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(into)
}
