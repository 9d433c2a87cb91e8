package server

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/internal/cache/purge"
	"klatch/internal/config"
	"klatch/internal/server/proxy/changefeed"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/secret"
	"klatch/internal/sys/task"
	"klatch/proto"
)

// login is the user of a database, or of all databases of a server.
type login struct {
	place string // a URL that ends with a slash
	user  *url.Userinfo
}

type logins []login

// find returns the user for a database, or nil if there is none.
func (all logins) find(database *url.URL) *url.Userinfo {
	for _, l := range all {
		if strings.HasPrefix(database.String()+"/", l.place) {
			return l.user
		}
	}
	return nil
}

// readLogins reads the credentials file. The passwords belong to places, so that a tenant cannot send them to a server of its choice.
func readLogins(c *config.ChangesConfig) (all logins, err error) {
	if c.CredentialsFile == "" {
		return nil, nil
	}
	lines, err := secret.ReadLines(c.CredentialsFile)
	for i, line := range lines {
		place, who, _ := strings.Cut(line, " ")
		user, password, complete := strings.Cut(strings.TrimSpace(who), ":")
		if !complete || !strings.Contains(place, "://") {
			err = fmt.Errorf("entry %d of %s: use a URL and a user, such as http://127.0.0.1:5984 USER:PASSWORD", i+1, c.CredentialsFile)
			break
		}
		all = append(all, login{strings.TrimSuffix(place, "/") + "/", url.UserPassword(user, password)})
	}
	if err != nil {
		return nil, fmt.Errorf("--changes.credentials-file: %w", err)
	}
	return all, nil
}

// followChanges starts to follow the change feeds of the databases behind the proxy, for all tenants that name one.
func (h *host) followChanges() error {
	logins, err := readLogins(&h.config.Changes)
	if err != nil {
		return fmt.Errorf("%w: %w", config.ErrInvalid, err)
	}
	all := feeds{host: h, logins: logins, watchers: map[*proto.Tenant]*changefeed.Watcher{}}
	if h.config.Changes.Feed != nil {
		if all.watchers[nil], err = all.follow(proto.DefaultTenant, &h.config.Changes); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var tasks task.Group
	tasks.Go(func() { all.run(ctx) })
	h.OnStop(func() {
		cancel()
		tasks.Close()
	})
	return nil
}

// hasFeed reports whether the tenant with this space has a change feed.
func (h *host) hasFeed(space string) bool {
	if space == proto.DefaultTenant {
		return h.config.Changes.Feed != nil
	}
	site := h.Tenants.InSpace(space)
	return site != nil && site.Settings[feedKey] != ""
}

const feedKey = "changes.feed"

// feeds has the watchers of all change feeds. Only one goroutine uses it.
type feeds struct {
	*host
	logins logins
	// watchers has a watcher for each definition of a tenant with a feed, and for nil the one of the default tenant. It is nil if a
	// feed cannot be followed. A changed tenant has a new definition, and so gets a new watcher.
	watchers map[*proto.Tenant]*changefeed.Watcher
}

// run starts and closes watchers when tenants change. It closes all of them when ctx ends.
func (f *feeds) run(ctx context.Context) {
	for known := proto.Version(0); ctx.Err() == nil; _ = clock.Sleep(ctx, time.Second) {
		if now := f.Tenants.Version(); now != known {
			known = now
			f.update()
		}
	}
	f.keep(nil)
}

func (f *feeds) update() {
	wanted := map[*proto.Tenant]bool{nil: true}
	for _, site := range f.Tenants.All() {
		if site.Settings[feedKey] != "" {
			wanted[site.Tenant] = true
		}
	}
	f.keep(wanted)
	for t := range wanted {
		if _, known := f.watchers[t]; known || t == nil {
			continue
		}
		watcher, err := f.followTenant(t)
		if err != nil {
			f.logger.Warn("the change feed of a tenant cannot be followed: correct its settings changes.*",
				zap.String("tenant", t.Name), zap.Error(err))
		}
		f.watchers[t] = watcher
	}
}

func (f *feeds) followTenant(t *proto.Tenant) (*changefeed.Watcher, error) {
	config, _, err := f.config.ForTenant(t.Settings)
	if config.Changes.Feed == nil { // a node of another release has accepted the URL
		return nil, err
	}
	return f.follow(t.Space(), &config.Changes)
}

// keep closes all watchers except the wanted ones.
func (f *feeds) keep(wanted map[*proto.Tenant]bool) {
	var closing sync.WaitGroup
	for t, watcher := range f.watchers {
		if wanted[t] {
			continue
		}
		delete(f.watchers, t)
		if watcher != nil {
			closing.Go(watcher.Close) // each one writes to the store
		}
	}
	closing.Wait()
}

// follow starts a watcher for the change feed of one tenant.
func (f *feeds) follow(space string, cfg *config.ChangesConfig) (*changefeed.Watcher, error) {
	mapping, err := cfg.Mapping()
	if err != nil {
		return nil, err
	}
	database := *cfg.Feed
	database.User = f.logins.find(cfg.Feed)
	return changefeed.Start(changefeed.Options{
		Database: &database, Mapping: mapping, Store: f.Store, Tenant: space, Self: f.Self, Gone: f.Bus.Gone,
		Purge:     func(ctx context.Context, paths []string) error { return f.purge(ctx, space, paths) },
		Publisher: f.Bus, Clock: f.Versions, Stats: &f.feedStats, Now: f.Now,
		Logger: f.logger.Named("changes").With(zap.String("database", cfg.Feed.String())),
	})
}

// purge drops the cached responses of a tenant for paths on all nodes. Without paths it drops all responses of the tenant.
func (h *host) purge(ctx context.Context, space string, paths []string) error {
	scopes, err := scopesOf(paths)
	if err != nil {
		return err
	}
	_, err = h.Purges.Purge(ctx, space, scopes...)
	return err
}

// scopesOf returns the scopes of a purge of these paths. A path that ends with /* also purges all paths below it. A path without
// a query is treated as if it ended with /*. So the purge also covers the document with any query, and its attachments, whose
// paths are below the path of the document.
func scopesOf(paths []string) (scopes []string, err error) {
	if len(paths) == 0 {
		return purge.Selector{All: true}.Scopes()
	}
	for _, p := range paths {
		one := purge.Selector{URLs: []string{p}}
		above, below := strings.CutSuffix(p, "/*")
		if below || p != "/" && !strings.Contains(p, "?") {
			one = purge.Selector{Prefix: above + "/"}
		}
		stamped, err := one.Scopes()
		if err != nil {
			return nil, err
		}
		scopes = append(scopes, stamped...)
	}
	return scopes, nil
}

// announce publishes the event that the responses for paths have changed.
func (h *host) announce(space string, paths []string, user string) {
	h.Bus.Publish(changefeed.Event(space, h.Versions, paths, user))
}
