package module

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// licenses runs licenses.sh for a package of the module in dir.
func licenses(t *testing.T, dir, pkg string) (notices, complaints string, err error) {
	t.Helper()
	script, err := filepath.Abs(root + "/deploy/package/licenses.sh")
	if err != nil {
		t.Fatal(err)
	}
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), script, pkg)
	cmd.Dir, cmd.Stderr = dir, &stderr
	output, err := cmd.Output()
	return string(output), stderr.String(), err
}

func TestLicensesCoverEveryReleasedPlatform(t *testing.T) {
	platforms := matches(t, "deploy/deploy.mk", `^ALL_PLATFORMS := (.+)`)
	if len(platforms) != 1 {
		t.Fatalf("deploy.mk sets ALL_PLATFORMS to %q, want one list", platforms)
	}
	t.Setenv("CGO_ENABLED", "0")
	for platform := range strings.FieldsSeq(platforms[0]) {
		goos, goarch, _ := strings.Cut(platform, "/")
		t.Setenv("GOOS", goos)
		t.Setenv("GOARCH", goarch)
		notices, complaints, err := licenses(t, root, "./cmd/klatch")
		if err != nil {
			t.Fatalf("licenses.sh for %s: %v\n%s", platform, err, complaints)
		}
		const headings = `{{with .Module}}{{if not .Main}}==== {{.Path}} {{.Version}}{{end}}{{end}}`
		for _, want := range append(listDeps(t, "-f", headings, "./cmd/klatch"), "The Go Authors") {
			if !strings.Contains(notices, want) {
				t.Errorf("the notices for %s lack %q", platform, want)
			}
		}
	}
}

func TestLicensesAreIdentified(t *testing.T) {
	const (
		mit = "Permission is hereby granted, free of charge, to any\nperson obtaining a copy"
		bsd = "> Redistribution and use in source and binary forms, with or\n> without modification"
		mpl = "Mozilla Public License, version 2.0"
		gpl = "GNU GENERAL PUBLIC LICENSE. Everyone is permitted to copy and distribute verbatim copies\n" +
			"of this license document, but changing it is not allowed."
	)
	type files = map[string]string
	for name, c := range map[string]struct {
		files   files // of a module whose package a/b is linked
		want    string
		refused bool
	}{
		"MIT":             {files{"License.md": mit}, "License.md (MIT)", false},
		"notice":          {files{"LICENSE": "Apache License\n  Version 2.0", "NOTICE": "by Ann"}, "by Ann", false},
		"MPL":             {files{"LICENSE": mpl}, "go mod download -json dep.example@v1.0.0", false},
		"parent":          {files{"LICENSE": mit, "a/LICENSE": bsd}, "a/LICENSE (BSD)", false},
		"unlinked GPL":    {files{"LICENSE": mit, "c/COPYING": gpl}, "LICENSE (MIT)", false},
		"none":            {files{"NOTICE": mit, "a/LICENSE": mit}, "has no license file", true},
		"unknown":         {files{"LICENSE": "All rights reserved."}, "LICENSE is not a permitted", true},
		"GPL in a parent": {files{"LICENSE": mit, "a/COPYING": gpl}, "a/COPYING is not a permitted", true},
		"GPL and MIT":     {files{"LICENSE": mit + "\n" + gpl}, "LICENSE is not a permitted", true},
		"restricted":      {files{"LICENSE": mit + "\n\"Commons Clause\""}, "LICENSE is not a permitted", true},
	} {
		t.Run(name, func(t *testing.T) {
			tree := fstest.MapFS{
				"go.mod":       {Data: []byte("module app\nrequire dep.example v1.0.0\nreplace dep.example => ./dep")},
				"main.go":      {Data: []byte(`package main; import _ "dep.example/a/b"`)},
				"dep/go.mod":   {Data: []byte("module dep.example")},
				"dep/a/b/b.go": {Data: []byte("package b")},
			}
			for name, text := range c.files {
				tree["dep/"+name] = &fstest.MapFile{Data: []byte(text)}
			}
			dir := t.TempDir()
			if err := os.CopyFS(dir, tree); err != nil {
				t.Fatal(err)
			}
			notices, complaints, err := licenses(t, dir, ".")
			if got := notices + complaints; (err != nil) != c.refused || !strings.Contains(got, c.want) {
				t.Errorf("got %v and\n%s\nwant refused = %t and %q", err, got, c.refused, c.want)
			}
		})
	}
}
