package main

import (
	_ "embed"
	"runtime/debug"
	"strings"
)

// versionFile contains the version of the release that this source is, or will become.
// scripts/package/version reads the same file.
//
//go:embed VERSION
var versionFile string

// Set by the linker: -X main.version=1.2.3 -X main.commit=...
var version, commit string

// buildVersion returns the version of a build, and whether it is a release. linked is the version
// from the linker, if any, and module is what the go command recorded about the source.
func buildVersion(source, linked string, module debug.Module) (version string, released bool) {
	source = strings.TrimSpace(source)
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

// mainModule returns what the go command recorded about this program's source.
func mainModule() debug.Module {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return debug.Module{}
	}
	return info.Main
}
