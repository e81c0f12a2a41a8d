package root

import (
	"cmp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
)

// build describes how this binary was built.
type build struct {
	Version string   `json:"version"`
	Commit  string   `json:"commit"`
	Dirty   bool     `json:"dirty"`
	Go      string   `json:"go"`
	OS      string   `json:"os"`
	Arch    string   `json:"arch"`
	Drivers []string `json:"drivers"` // key stores

	Released bool `json:"released"`
}

func buildInfo() build {
	b := build{Version: cmdutil.Version, Commit: cmp.Or(cmdutil.Commit, "unknown"), Go: runtime.Version(), OS: runtime.GOOS, Arch: runtime.GOARCH, Drivers: hsm.Drivers()}
	b.Released = cmdutil.Released
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = cmp.Or(cmdutil.Commit, s.Value)
		case "vcs.modified":
			b.Dirty = s.Value == "true"
		}
	}
	return b
}

func newCmdVersion() *cmdutil.Command {
	return &cmdutil.Command{
		Name:     "version",
		Category: cmdutil.CategoryOther,
		Summary:  "show the version, commit and key store drivers",
		Examples: []string{"chancery version"},
		Run:      runVersion,
	}
}

func runVersion(s *cmdutil.Session) error {
	b := buildInfo()
	commit := b.Commit
	if b.Dirty {
		commit += " (modified)"
	}
	drivers := cmp.Or(strings.Join(b.Drivers, ", "), "none in this build")
	v := output.View{Value: b, Names: []string{b.Version}}
	v.AddField("version", b.Version)
	v.AddField("commit", commit)
	v.AddField("go", b.Go+" "+b.OS+"/"+b.Arch)
	v.AddField("drivers", drivers)
	if !b.Released {
		v.AddField("note", "unreleased: not built from a release's tag")
	}
	return s.Print(v)
}
