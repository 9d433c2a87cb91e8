package couchbase

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/couchbase"
	"klatch/test/couchbase/cbnode"
)

const inCollection = "&scope=klatch&collection=records"

// provision starts three servers with a collection and the user "klatch", and returns the options for that user.
func provision(t *testing.T, bucket cbnode.Options, privileges cbnode.Privileges) (*cbnode.Cluster, couchbase.Options) {
	bucket.Servers, bucket.Replicas = 3, 2
	bucket.Collections = []string{"klatch.records"}
	bucket.Users = map[string]cbnode.Privileges{"klatch": privileges}
	cluster := startNode(t, bucket)
	o := options(t, cluster, slowMachine+inCollection)
	o.User = "klatch"
	return cluster, o
}

func TestOpenExplainsMisconfiguration(t *testing.T) {
	t.Parallel()
	const readWrite, roles = cbnode.Read | cbnode.Write, "data_writer[default:klatch:records]"
	type change = func(*couchbase.Options)
	for name, c := range map[string]struct {
		bucket     cbnode.Options
		privileges cbnode.Privileges
		change     change
		want       string
	}{
		"password": {
			change: func(o *couchbase.Options) { o.Password = store.FixedPassword("hunter2") }, want: "STORE_PASSWORD",
		},
		"user":             {change: func(o *couchbase.Options) { o.User = "nobody" }, want: `user "nobody"`},
		"REST port":        {change: func(o *couchbase.Options) { o.Hosts = []string{"127.0.0.1:8091"} }, want: "8091"},
		"certificate":      {bucket: cbnode.Options{TLS: true}, want: "ca-file"},
		"no role":          {want: "bucket-create"},
		"other collection": {privileges: cbnode.OtherCollection, want: roles},
		"reader":           {privileges: cbnode.Read, want: roles},
		"writer":           {privileges: cbnode.Write, want: roles},
		"ephemeral":        {bucket: cbnode.Options{Ephemeral: true}, privileges: readWrite, want: "ephemeral"},
		"maximum TTL":      {bucket: cbnode.Options{MaxTTL: time.Hour}, privileges: readWrite, want: "maximum TTL"},
		"bucket's maximum TTL": {
			bucket: cbnode.Options{BucketMaxTTL: time.Hour}, privileges: readWrite, want: "maximum TTL",
		},
		"fallback": {
			bucket: cbnode.Options{Fallback: fallback}, privileges: readWrite, want: "durabilityImpossibleFallback",
		},
		"fallback with fast durability": {
			bucket: cbnode.Options{Fallback: fallback}, privileges: readWrite, want: "durabilityImpossibleFallback",
			change: func(o *couchbase.Options) { o.Durability = couchbase.Fast },
		},
		"no alternate addresses": {
			privileges: readWrite, change: func(o *couchbase.Options) { o.Network = "external" },
			want: "network=default",
		},
		"Community Edition": {want: "bucket_full_access[default]"},
		"no collection": {
			privileges: readWrite, change: func(o *couchbase.Options) { o.Collection = "none" },
			want: "--create-collection klatch.none",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster, o := provision(t, c.bucket, c.privileges)
			if c.change != nil {
				c.change(&o)
			}
			_, err := couchbase.Open(t.Context(), o)
			if !errors.Is(err, couchbase.ErrMisconfigured) || !strings.Contains(err.Error(), c.want) {
				t.Fatalf("Open = %v, want ErrMisconfigured with %q", err, c.want)
			}
			if strings.Contains(err.Error(), "hunter2") {
				t.Errorf("the error %v contains the password", err)
			}
			if got := cluster.Documents(); got != 0 {
				t.Errorf("the checks left %d documents, want 0", got)
			}
		})
	}
}

func TestOpenWarnsAboutSettings(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		bucket cbnode.Options
		manage cbnode.Privileges
		want   []string
	}{
		"as advised":       {cbnode.Options{}, cbnode.Manage, nil},
		"TLS":              {cbnode.Options{TLS: true}, cbnode.Manage, nil},
		"value eviction":   {cbnode.Options{ValueEviction: true}, cbnode.Manage, []string{"to fullEviction"}},
		"no auto-failover": {cbnode.Options{NoAutoFailover: true}, cbnode.Manage, []string{"failover is disabled"}},
		"version 8.0":      {cbnode.Options{VBuckets: 128, Fallback: "disabled"}, 0, nil},
		"exempt from TTL":  {cbnode.Options{BucketMaxTTL: time.Hour, MaxTTL: -time.Second}, 0, nil},
		"documented roles": {cbnode.Options{}, 0, nil},
	} {
		t.Run(name, func(t *testing.T) {
			cluster, o := provision(t, c.bucket, cbnode.Read|cbnode.Write|c.manage)
			if c.bucket.TLS {
				o.CAFile = writeFile(t, cluster.CertificatePEM())
			}
			core, log := observer.New(zap.WarnLevel)
			o.Logger = zap.New(core)
			if _, err := open(t, o).Put(t.Context(), key("k"), nil, hourly(store.Absent)); err != nil {
				t.Fatal(err)
			}
			if log.Len() != len(c.want) {
				t.Fatalf("warnings = %v, want %q", log.All(), c.want)
			}
			for i, got := range log.All() {
				if !strings.Contains(got.Message, c.want[i]) {
					t.Errorf("warning = %q, want %q", got.Message, c.want[i])
				}
			}
		})
	}
}

func TestOpenExplainsClosedTLSPort(t *testing.T) {
	t.Parallel()
	cluster := startNode(t, cbnode.Options{TLS: true})
	cluster.Stop()
	awaitError(t, open(t, options(t, cluster, "start-wait=50ms")), "Community Edition")
}

// awaitError waits until a read fails with the text.
func awaitError(t *testing.T, s store.Store, want string) {
	t.Helper()
	testkit.Eventually(t, maxWait, func() error {
		if _, err := s.Get(t.Context(), key("k")); !strings.Contains(fmt.Sprint(err), want) {
			return fmt.Errorf("Get = %v, want %q", err, want)
		}
		return nil
	})
}

func TestOpenSucceedsWhileMapKeepsChanging(t *testing.T) {
	t.Parallel()
	cluster := startNode(t, cbnode.Options{Servers: 3, Replicas: 2})
	cluster.SetHook(func(r cbnode.Request) cbnode.Action {
		if r.Command == memd.CmdGetClusterConfig {
			cluster.SetReplicas(2) // a new revision, as after each move of a rebalance
		}
		return cbnode.Action{}
	})
	if err := open(t, options(t, cluster, slowMachine)).Writable(key("k")); err != nil {
		t.Errorf("Writable = %v, want nil", err)
	}
}

func TestOpenWaitsForRestartingServer(t *testing.T) {
	t.Parallel()
	cluster := startNode(t, cbnode.Options{Collections: []string{"klatch.records"}})
	server := cluster.Server(0)
	server.Crash()
	if err := server.RestartIn(cbnode.NoBucket); err != nil {
		t.Fatal(err)
	}
	s := open(t, options(t, cluster, inCollection))
	awaitError(t, s, "bucket-create")
	server.SetPhase(cbnode.WarmingUp)
	awaitError(t, s, "still loading")
	server.SetPhase(cbnode.Serving)
	awaitError(t, s, store.ErrNotFound.Error())
}

func TestOpenDistrustsFailedOverSeed(t *testing.T) {
	t.Parallel()
	cluster := startNode(t, cbnode.Options{Servers: 3, Replicas: 2})
	seed := cluster.Server(0)
	seed.PinMap()
	seed.FailOver()
	var reads atomic.Int64
	cluster.SetHook(func(r cbnode.Request) cbnode.Action {
		if r.Server == 0 && strings.HasPrefix(r.Key, key("").Wire()) {
			reads.Add(1)
		}
		return cbnode.Action{}
	})
	o := options(t, cluster, "")
	o.Hosts = []string{seed.Address()}
	s := open(t, o)
	for i := range 30 {
		testkit.Eventually(t, maxWait, func() error {
			_, err := s.Get(t.Context(), key(fmt.Sprint(i)))
			if errors.Is(err, store.ErrNotFound) || strings.Contains(fmt.Sprint(err), "may have been failed over") {
				return nil
			}
			return fmt.Errorf("Get = %v, want ErrNotFound or the outdated map as the cause", err)
		})
	}
	if got := reads.Load(); got != 0 {
		t.Errorf("the server got %d reads after its failover, want 0", got)
	}
}
