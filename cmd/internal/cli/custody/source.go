package custody

import (
	"crypto"
	"crypto/x509"
	"fmt"
	"os"
	"time"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/keyfile"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// distributionTimeout leaves slow HSMs time to generate their RSA transport keys in turn.
const distributionTimeout = 10 * time.Minute

// ExtendTimeout restarts the command's default timeout with enough time to distribute a key.
func ExtendTimeout(s *cmdutil.Session) {
	if os.Getenv("CHANCERY_TIMEOUT") != "" {
		s.SetTimeout(s.Timeout)
		return
	}
	s.SetTimeout(max(s.Timeout, distributionTimeout))
}

// Source describes where a new shared key comes from.
type Source struct {
	Sharing *wire.Sharing
	Chain   []*x509.Certificate // of an existing key, its own certificate first
	Header  keyfile.JOSEHeader  // of an imported JWK

	private crypto.Signer // set for an import
}

// Load reads the flags of this package and their files. shared is true for --custody shared,
// which --file and --object imply. Load returns nil otherwise. Call it before
// Session.Client, because it extends the timeout.
func Load(s *cmdutil.Session, shared bool, nodes []string) (*Source, error) {
	existing := s.IsSet("file") || s.IsSet("object")
	if err := checkFlags(s, shared); err != nil || !shared && !existing {
		return nil, err
	}
	src := &Source{Sharing: &wire.Sharing{Nodes: splitNodes(nodes), NoEscrow: s.Bool("no-escrow"), ThroughHost: s.Bool("through-host")}}
	if s.IsSet("object") {
		locator, err := hsm.ParseLocator(s.String("object"))
		if err != nil {
			return nil, cmdutil.Usagef("--object: %v", err)
		}
		src.Sharing.Object = string(locator)
	}
	if s.IsSet("escrow") {
		var err error
		if src.Sharing.EscrowKey, err = readEscrowKey(s, s.String("escrow")); err != nil {
			return nil, err
		}
	}
	if existing {
		if err := src.readExisting(s); err != nil {
			return nil, err
		}
	}
	ExtendTimeout(s)
	return src, nil
}

func readPublic(s *cmdutil.Session, name string) (crypto.PublicKey, []*x509.Certificate, error) {
	data, err := s.ReadFile(name, keyfile.MaxSize)
	if err != nil {
		return nil, nil, err
	}
	return keyfile.ParsePublic(name, data)
}

func readEscrowKey(s *cmdutil.Session, name string) ([]byte, error) {
	key, _, err := readPublic(s, name)
	if err != nil {
		return nil, err
	}
	spki, err := x509.MarshalPKIXPublicKey(key)
	if err == nil {
		_, err = envelope.ParseRecipient(spki)
	}
	if err != nil {
		return nil, &userinput.Error{Name: name, Cause: "is not a valid escrow key", Remedy: err.Error()}
	}
	return spki, nil
}

// readExisting reads --public-key and --file. If both are given, the certificates in the key
// file are ignored.
func (src *Source) readExisting(s *cmdutil.Session) (err error) {
	var public crypto.PublicKey
	name := s.String("public-key")
	if name != "" {
		if public, src.Chain, err = readPublic(s, name); err != nil {
			return err
		}
	}
	if keyName := s.String("file"); keyName != "" {
		file, err := readKey(s, keyName, &src.Header)
		if err != nil {
			return err
		}
		src.private = file.Key
		if public == nil {
			name, public = keyName, file.Key.Public()
			if src.Chain, err = keyfile.Chain(name, public, file.Certificates); err != nil {
				return err
			}
		} else if !keyfile.SameKey(public, file.Key.Public()) {
			return &userinput.Error{Name: name, Cause: "does not match the key in " + keyName}
		}
	}
	if src.Sharing.PublicKey, err = hsm.MarshalSPKI(public); err != nil {
		return &userinput.Error{Name: name, Cause: "contains an unsupported key", Remedy: fmt.Sprintf(
			"it must be P-256, P-384, Ed25519, or RSA with %d to %d bits and exponent 65537", lifecycle.MinRSABits, lifecycle.MaxRSABits)}
	}
	for _, c := range src.Chain {
		src.Sharing.Chain = append(src.Sharing.Chain, c.Raw)
	}
	return nil
}

// IsShared reports whether op is the response to the creation of a shared key.
func IsShared(op *wire.Operation) bool {
	return op.Custody != nil && op.Custody.Mode == lifecycle.Shared
}

// Create calls create, which must send src.Sharing with the given options. For an import, it
// then encrypts the private key for each holder and delivers it. src may be nil.
func (src *Source) Create(s *cmdutil.Session, c *client.Client, name string, create func(...client.Option) (*wire.Operation, error), opts ...client.Option) (*wire.Operation, error) {
	if src == nil || src.private == nil {
		op, err := create(opts...)
		if src == nil && err == nil && IsShared(op) { // the cluster has chosen the custody
			ExtendTimeout(s)
		}
		return op, err
	}
	op, err := c.ImportKey(s.Ctx, client.Import{
		Name:      name,
		PublicKey: src.Sharing.PublicKey,
		EscrowKey: src.Sharing.EscrowKey,
		Nodes:     src.Sharing.Nodes,
		Create:    create,
		Wrap:      func(recipient []byte) ([]byte, error) { return envelope.Seal(recipient, src.private) },
	}, opts...)
	if err == nil && op.Status == wire.PendingApproval {
		s.Notef("the key has not been sent; run this command again once the proposal is approved")
	}
	return op, err
}
