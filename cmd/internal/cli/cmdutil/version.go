package cmdutil

// Version and Commit identify this build. main sets them before it runs a command.
var Version, Commit = "devel", ""

// Released reports whether this build is of a release's tag.
var Released bool
