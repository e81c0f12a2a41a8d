package authcmd

import (
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
)

const maxJWKSFile = 256 << 10

// readProviderKeys returns a file's public keys as a JWK set.
func readProviderKeys(s *cmdutil.Session, file string) (string, error) {
	b, err := s.ReadFile(file, maxJWKSFile)
	if err != nil {
		return "", err
	}
	return keyfile.PublicJWKS(file, b)
}
