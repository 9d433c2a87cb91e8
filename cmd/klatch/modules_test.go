package main

import (
	"strings"
	"testing"
)

func TestNearCacheGetsWhatModulesLeave(t *testing.T) {
	const proxy, redis = " proxy.listen=127.0.0.1:1 origin.url=http://127.0.0.1:2", " redis.listen=127.0.0.1:3"
	for settings, want := range map[string]uint64{
		"memory=64MiB":                                16,
		"memory=128MiB":                               32,
		"memory=192MiB":                               64,
		"memory=512MiB":                               256,
		"memory=512MiB" + redis:                       192,
		"memory=512MiB" + proxy:                       128,
		"memory=512MiB" + proxy + redis:               128,
		"memory=512MiB cache.max-bytes=16MiB" + proxy: 240,
		"memory=512MiB cache.max-bytes=256MiB" + proxy + redis: 128,
	} {
		texts := map[string]string{}
		for pair := range strings.FieldsSeq(settings) {
			key, text, _ := strings.Cut(pair, "=")
			texts[key] = text
		}
		c, err := schema().Parse(texts)
		if got := c.Near.MaxBytes >> 20; got != want || err != nil {
			t.Errorf("%s: near cache = %d MiB, %v, want %d", settings, got, err, want)
		}
	}
}
