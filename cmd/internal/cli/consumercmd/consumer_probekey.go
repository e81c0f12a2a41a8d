package consumercmd

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"fmt"

	"github.com/chancery-project/chancery/client/config"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/transport/wire"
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

// probeKeyGenerators has one function for each key type that a profile can allow, in order of preference.
var probeKeyGenerators = []func() (crypto.Signer, error){
	func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) },
	func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P384(), rand.Reader) },
	func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 2048) },
	func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 3072) },
	func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 4096) },
	func() (crypto.Signer, error) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		return key, err
	},
}

// withNewProbeKey returns an enroller that generates the probe key and adds it to file. An enrolment token
// cannot read the profile, so it tries each key type until one is accepted. A refusal does not spend the token.
func withNewProbeKey(file *cmdutil.NewContextFile) enroller {
	return func(s *cmdutil.Session, request wire.Enrol) (e *wire.Enrolled, err error) {
		for _, generate := range probeKeyGenerators {
			private, public, keyErr := newProbeKey(generate)
			if keyErr != nil {
				return nil, fmt.Errorf("generate the probe key: %w", keyErr)
			}
			file.SetProbeKey(private)
			request.ProbeKey = base64.StdEncoding.EncodeToString(public)
			if e, err = sendEnrolment(s, request); wire.CodeOf(err) != wire.CertificateRefused {
				break
			}
		}
		return e, err
	}
}

// newProbeKey returns a key as PKCS#8 and as a SubjectPublicKeyInfo.
func newProbeKey(generate func() (crypto.Signer, error)) (private, public []byte, err error) {
	key, err := generate()
	if err != nil {
		return nil, nil, err
	}
	if private, err = x509.MarshalPKCS8PrivateKey(key); err != nil {
		return nil, nil, err
	}
	public, err = x509.MarshalPKIXPublicKey(key.Public())
	return private, public, err
}
