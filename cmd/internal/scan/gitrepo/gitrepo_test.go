package gitrepo

import (
	"crypto/sha1"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const sampleConfig = "\ufeff# comment\r\n[core] repositoryformatversion = 0\r\n\tbare\r\n" +
	"[Remote \"a \\\"b\\\"\"]\r\n\tURL = \" x;y \" ; comment\r\n\tfetch=+refs/\\\r\nheads/*  \r\n[remote.Old]\nurl = c:\\\\d # comment"

func TestParseConfig(t *testing.T) {
	want := []setting{
		{"core", "", "repositoryformatversion", "0"},
		{"core", "", "bare", "true"},
		{"remote", `a "b"`, "url", " x;y "},
		{"remote", `a "b"`, "fetch", "+refs/heads/*"},
		{"remote", "old", "url", `c:\d`},
	}
	if got, err := parseConfig(sampleConfig); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
	for _, text := range []string{"[remote", `[remote "a]`, "[a]\nb = \"c\n", "[a]\nb = \\x", "[a]\n= b"} {
		if got, err := parseConfig(text); err == nil {
			t.Errorf("%q gives %q, want an error", text, got)
		}
	}
}

func TestRefspecs(t *testing.T) {
	const all = "+refs/heads/*:refs/remotes/o/* "
	for refspecs, want := range map[string]string{
		"":                                 "",
		all:                                "",
		"+refs/*:refs/*":                   "",
		"refs/heads/main " + all:           "",
		all + "^refs/pull/*":               "",
		"+refs/heads/main:refs/heads/main": singleBranch,
		"refs/heads/v*:refs/remotes/o/v*":  singleBranch,
		"refs/heads/*x:refs/remotes/o/*x":  singleBranch,
		"+refs/tags/*:refs/tags/*":         singleBranch,
		all + "^refs/heads/secret":         excludedRefs,
		all + "^refs/tags/v*":              excludedRefs,
		all + "^refs/*/secret":             excludedRefs,
	} {
		r := remote{name: "REMOTE", refspecs: strings.Fields(refspecs)}
		if got := strings.Join(r.configuredGaps(), "\n"); got != want {
			t.Errorf("%q gives %q, want %q", refspecs, got, want)
		}
	}
}

func TestHostileNameIsNotPrinted(t *testing.T) {
	for _, name := range []string{"--upload-pack=x", "a; touch b", "$(a)", "https://user:password@host"} {
		if got := (&remote{name: name}).explain(singleBranch); got != singleBranch {
			t.Errorf("got %q", got)
		}
	}
}

func TestUnreadableConfig(t *testing.T) {
	for _, text := range []string{"[remote", "[include]\npath = config", "[include]\npath = ."} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "config"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := RemoteGaps(dir); !slices.Equal(got, []string{unreadableConfig}) {
			t.Errorf("%q gives %q", text, got)
		}
	}
}

func TestSettingsAreBounded(t *testing.T) {
	if _, err := parseConfig(strings.Repeat("a\n", maxSettings+1)); err == nil {
		t.Error("a file with too many settings was parsed")
	}
	path := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(path, []byte("[include]\npath = config\n"+strings.Repeat("a\n", maxSettings/2)), 0o600); err != nil {
		t.Fatal(err)
	}
	var config configReader
	if err := config.read(path, false); err == nil || config.files != 2 {
		t.Errorf("got %v after %d files, want an error after 2", err, config.files)
	}
}

// FuzzIndex checks that each submodule's path is bounded, and takes up an entry.
func FuzzIndex(f *testing.F) {
	entry := strings.Repeat("\x00", 26) + "\xe0\x00" + strings.Repeat("\x00", 32) + "\x00\x03"
	f.Add("DIRC\x00\x00\x00\x02\x00\x00\x00\x01" + entry + "lib\x00\x00\x00\x00\x00\x00\x00")
	f.Add("DIRC\x00\x00\x00\x04\x00\x00\x00\x02" + entry + "\x00lib\x00" + entry + "\x01p\x00")
	f.Fuzz(func(t *testing.T, index string) {
		paths, _ := parseIndex(strings.NewReader(index), sha1.Size)
		if len(paths) > len(index)/len(entry) || slices.ContainsFunc(paths, func(path string) bool { return len(path) > maxPath }) {
			t.Errorf("%q gives %q", index, paths)
		}
	})
}

// FuzzConfig checks that no valid configuration hides a remote that follows it.
func FuzzConfig(f *testing.F) {
	f.Add(sampleConfig)
	const planted = "\n\n[core]\nrepositoryformatversion = 0\n[remote \"planted\"]\nurl = a\ntagOpt = --no-tags\n"
	want := (&remote{name: "planted"}).explain(noTags)
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := parseConfig(text + "\n"); err != nil || strings.Contains(strings.ToLower(text), "planted") {
			t.Skip("the configuration is invalid, or has its own settings for the remote")
		}
		if got := ConfigGaps(text + planted); !slices.Contains(got, want) {
			t.Errorf("%q gives %q", text, got)
		}
	})
}
