// Command chancery is the Chancery server and its command line, which is implemented in
// cmd/internal/cli. Installed as sigstore-kms-chancery, it is cosign's KMS plugin.
package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/chancery-project/chancery/cmd/internal/buildversion"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/root"
	"github.com/chancery-project/chancery/cmd/kms"
)

// Set by the linker: -X main.version=1.2.3 -X main.commit=...
var version, commit string

func main() {
	if strings.TrimSuffix(filepath.Base(os.Args[0]), ".exe") == kms.Name {
		os.Exit(kms.Run(os.Args, os.Stdin, os.Stdout))
	}
	cmdutil.Version, cmdutil.Released = buildversion.Get(version)
	cmdutil.Commit = commit
	os.Exit(root.Run(os.Args, os.Stdin, os.Stdout, os.Stderr))
}
