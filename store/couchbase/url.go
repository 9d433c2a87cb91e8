package couchbase

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"klatch/internal/clock"
	"klatch/internal/setting"
	"klatch/store"
)

// parameters maps each URL query parameter to its option.
func (o *Options) parameters() map[string]any {
	return map[string]any{
		"scope":           &o.Scope,
		"collection":      &o.Collection,
		"durability":      &o.Durability,
		"ca-file":         &o.CAFile,
		"cert-file":       &o.CertFile,
		"key-file":        &o.KeyFile,
		"network":         &o.Network,
		"kv-timeout":      &o.KVTimeout,
		"durable-timeout": &o.DurableTimeout,
		"connect-timeout": &o.ConnectTimeout,
		"start-wait":      &o.StartWait,
	}
}

// ParseURL parses couchbase://HOST[:PORT],…/BUCKET?scope=…&collection=…&durability=…&kv-timeout=…, or couchbases:// for
// TLS. It rejects URLs that contain credentials. The host list is parsed by hand, because net/url allows only one host.
func ParseURL(text string) (Options, error) {
	refuse := func(format string, args ...any) (Options, error) {
		return Options{}, fmt.Errorf("%w: "+format, append([]any{store.ErrInvalid}, args...)...)
	}
	scheme, rest, _ := strings.Cut(text, "://")
	if scheme != "couchbase" && scheme != "couchbases" || rest == "" {
		return refuse("use couchbase://HOST/BUCKET or couchbases://HOST/BUCKET") // text may contain a password
	}
	if strings.Contains(rest, "@") {
		return refuse("the URL must not hold a user or a password, which logs and process lists would show: " +
			whereCredentials)
	}
	address, query, _ := strings.Cut(rest, "?")
	hosts, bucket, _ := strings.Cut(address, "/")
	bucket, err := url.PathUnescape(strings.TrimSuffix(bucket, "/"))
	if err != nil {
		return refuse("bucket: %w", err)
	}
	o := Options{TLS: scheme == "couchbases", Hosts: setting.Split(hosts), Bucket: bucket}
	for _, host := range o.Hosts {
		// With TLS, gocb takes 8091 for the default port.
		if strings.HasSuffix(host, ":18091") || (strings.HasSuffix(host, ":8091") && !o.TLS) {
			return refuse("host %q: that is the port of the web console: leave it out; %s", host, portAdvice)
		}
	}
	if bucket == "" {
		return refuse("the URL names no bucket: use %s://%s/BUCKET", scheme, hosts)
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return refuse("invalid query string: %w", err)
	}
	parameters := o.parameters()
	for name, given := range values {
		option, known := parameters[name]
		switch {
		case name == "user" || name == "username" || name == "password":
			return refuse("the URL must not hold %q: "+whereCredentials, name)
		case !known:
			return refuse("unknown parameter %q: use %s",
				name, strings.Join(slices.Sorted(maps.Keys(parameters)), ", "))
		case len(given) > 1 || given[0] == "":
			return refuse("parameter %q needs one value", name)
		}
		if err := parseOption(option, given[0]); err != nil {
			return refuse("parameter %s=%s: %w", name, given[0], err)
		}
	}
	return o, nil
}

// parseOption stores the value of text in one of the options that [Options.parameters] lists.
func parseOption(option any, text string) (err error) {
	switch to := option.(type) {
	case *string:
		*to = text
	case *Durability:
		*to = Durability(strings.ToLower(text))
	case *time.Duration:
		if *to, err = clock.ParseDuration(text); err != nil || *to <= 0 {
			return errors.New("use a duration above zero, such as 500ms")
		}
	}
	return nil
}
