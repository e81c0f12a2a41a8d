package consumercmd

import (
	"crypto"
	"crypto/x509"
	"fmt"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
)

// contextProbeKey returns the probe key in the selected context file, or nil if there is none. Each call
// reads the file again, so that a running agent notices a replaced file.
func contextProbeKey(s *cmdutil.Session) (crypto.Signer, error) {
	path := s.ContextFile()
	if path == "" {
		return nil, nil
	}
	file, err := config.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("read the context: %w", err)
	}
	if file.ProbeKey == nil {
		return nil, nil
	}
	key, err := x509.ParsePKCS8PrivateKey(file.ProbeKey)
	signer, ok := key.(crypto.Signer)
	if err != nil || !ok {
		return nil, fmt.Errorf("the probe key in %s cannot sign: create another with chancery consumer enrol --probe-key", path)
	}
	return signer, nil
}
