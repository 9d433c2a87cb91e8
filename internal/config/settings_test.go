package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestSettingsRejectInvalidValues(t *testing.T) {
	for settings, names := range map[string]string{ // expected in the error; empty if valid
		"join=klatch-1:7946 gossip=":       "--join does nothing without --gossip",
		"advertise=0.0.0.0:7946":           "--advertise",
		"advertise=fd00::2":                "",
		"http-advertise=${POD_IP}:7070":    "--http-advertise",
		"http-advertise=[ip:]:7070":        "--http-advertise",
		"http-advertise=:7070":             "--http-advertise",
		"http-advertise=[fd00::2]:7070":    "",
		"http-advertise=a_b-1.test.:7070":  "",
		"advertise=::":                     "--advertise",
		"advertise=web1":                   "--advertise",
		"advertise=10.0.0.2:7946":          "",
		"insecure=true":                    "--insecure=http,api",
		"session.max-bytes=1023":           "from 1KiB to 16MiB",
		"session.max-bytes=99999999999GiB": "from 1KiB to 16MiB",
		"session.max-bytes=-1":             "from 1KiB to 16MiB",
		"memory=63MiB":                     "--memory",
		"session.idle=never session.max-bytes=2KiB memory=200000000": "",
		"cookie.same-site=none cookie.secure=never":                  "--cookie",
		"cookie.partitioned=true cookie.secure=never":                "needs Secure",
		"cookie.path=shop":                         "begins with /",
		"join=10.0.0.2:7946 gossip=127.0.0.1:7946": "--gossip 0.0.0.0:7946",
		"join=10.0.0.2:7946 gossip=0.0.0.0:7946":   "",
		"join=web1:x":                              "--join",
		"join=127.0.0.1:7947,localhost:7948":       "",
	} {
		texts := map[string]string{}
		for setting := range strings.FieldsSeq(settings) {
			key, text, _ := strings.Cut(setting, "=")
			texts[key] = text
		}
		_, err := Parse(texts)
		if names == "" && err != nil ||
			names != "" && (!errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), names)) {
			t.Errorf("%s: %v, want a refusal that names %q", settings, err, names)
		}
		if err != nil && (strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), "\n")) {
			t.Errorf("%s: Parse() = %v, want one line without the password", settings, err)
		}
	}
}

func TestSettingsDeriveGossipAddressFromSeeds(t *testing.T) {
	for join, want := range map[string]string{
		"":                        "127.0.0.1:7946",
		"127.0.0.1:7947,[::1]:79": "127.0.0.1:7946 127.0.0.1:7947 [::1]:79",
		"web1,web2:79,10.0.0.3":   "0.0.0.0:7946 web1:7946 web2:79 10.0.0.3:7946",
		"fd00::1":                 "0.0.0.0:7946 [fd00::1]:7946",
	} {
		config, err := Parse(map[string]string{"join": join})
		if got := strings.Join(append([]string{config.Gossip}, config.Join...), " "); got != want || err != nil {
			t.Errorf("--join %s: %s, %v; want %s", join, got, err, want)
		}
	}
}

func TestSettingsReportAllErrorsTogether(t *testing.T) {
	texts := map[string]string{
		"name": "A B", "http": "nowhere", "session.idle": "soon", "advertise": "10.0.0.2", "gossip": "",
	}
	_, err := Parse(texts, errors.New("a problem of the caller"))
	lines := strings.Split(fmt.Sprint(err), "\n  ")
	if len(lines) != 6 || !slices.ContainsFunc(lines, func(line string) bool {
		return strings.HasPrefix(line, "a problem of the caller")
	}) {
		t.Errorf("Parse() = %v, want five problems, including the caller's", err)
	}
	config := Default()
	config.Name, config.Session.Idle = "A B", 1
	if err := Invalid(config.Problems()...); !errors.Is(err, ErrInvalid) || strings.Count(err.Error(), "\n  --") != 2 {
		t.Errorf("Problems() = %v, want two problems", err)
	}
}
