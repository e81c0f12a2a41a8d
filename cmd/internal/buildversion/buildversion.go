// Package buildversion determines the version of the running program.
package buildversion

import (
	_ "embed"
	"runtime/debug"
	"strings"
)

// versionFile is also read by scripts/package/version.
//
//go:embed VERSION
var versionFile string

// Source returns the version of the release that this source is, or will become.
func Source() string {
	return strings.TrimSpace(versionFile)
}

// Get returns the version of this build, and whether it is a release. linked is the version that
// the linker has set, or empty.
func Get(linked string) (version string, released bool) {
	var module debug.Module
	if info, ok := debug.ReadBuildInfo(); ok {
		module = info.Main
	}
	return choose(Source(), linked, module)
}

// choose implements Get. module is what the go command recorded about the program's source.
func choose(source, linked string, module debug.Module) (version string, released bool) {
	switch {
	case linked != "":
		version = linked
	case module.Sum != "": // go install records the version that it downloaded
		version = module.Version
	case module.Version == "v"+source: // go build records the tag of an unmodified checkout
		version = source
	default:
		version = source + "~dev"
	}
	return version, strings.TrimPrefix(version, "v") == source
}
