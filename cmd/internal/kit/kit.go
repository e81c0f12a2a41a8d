// Package kit implements the offline kit and the ceremony that uses it.
//
// A kit is one encrypted file with a cluster's offline keys and a record of what its root has
// signed. A ceremony carries a Request from the cluster to the kit, and a Response back. This package
// uses no network.
//
// Threat model: any node may be compromised, and a Request repeats what one node reported. The
// operator's review of the Plan is therefore the only authorization. A Plan describes what will be
// signed and decrypted, derived from those bytes and not from their labels, and Plan.Execute does
// nothing else.
package kit

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"filippo.io/age"
	pqx509 "filippo.io/mldsa/x509"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

const (
	// MaxSize is the size limit of a kit and of its public file, in bytes.
	MaxSize = userinput.MaxKeyFile

	// RecoveryAdminName is the principal that has the kit's recovery key.
	RecoveryAdminName = lifecycle.RecoveryAdminName

	kitFormat  = 1
	escrowBits = 3072
)

// Kit is the decrypted content of a kit file.
type Kit struct {
	stored

	escrow   *rsa.PrivateKey
	recovery crypto.Signer
	backup   *age.X25519Identity
	root     *x509.Certificate // nil if another CA signs the cluster's CAs
}

// stored is the JSON in a kit file. Private keys are PKCS #8.
type stored struct {
	Format      int    `json:"format"`
	EscrowKey   []byte `json:"escrow_key"`
	RecoveryKey []byte `json:"recovery_key"`
	BackupKey   string `json:"backup_key"`

	Root       []byte   `json:"root,omitempty"`
	RootKey    []byte   `json:"root_key,omitempty"`
	RootKeyURI string   `json:"root_key_uri,omitempty"` // instead of RootKey
	PermitDNS  []string `json:"permit_dns,omitempty"`

	record
}

// record is what a kit retains from its ceremonies.
type record struct {
	ClusterID   string              `json:"cluster_id,omitempty"`
	Cluster     string              `json:"cluster,omitempty"`
	LastRequest time.Time           `json:"last_request,omitzero"`
	Nodes       []wire.CeremonyNode `json:"nodes,omitempty"`     // members at the last ceremony
	KeyNames    map[string]string   `json:"key_names,omitempty"` // by kid, as first reported

	Certificates []Certificate `json:"certificates,omitempty"`
	Revocations  []revocation  `json:"revocations,omitempty"`
	CRLNumber    uint64        `json:"crl_number,omitempty"`

	// LastSigned has the DER of each issuer's last entry in Certificates, because a restored cluster
	// may have lost it. Kits from older releases lack it until a request contains that certificate.
	LastSigned map[string][]byte `json:"-"` // stored in the appendix

	// Founders stands in for Nodes until the first ceremony, but only to verify backups.
	Founders Founders `json:"-"` // stored in the appendix
}

// Founders is what a kit knows about the cluster for which it was created.
type Founders struct {
	Keys []lifecycle.NodeID `json:"keys"` // the members, or the key that will endorse the first one

	// LastJoin is when the newest node had joined, including removed ones. It is zero for a new cluster.
	LastJoin lifecycle.Instant `json:"last_join,omitempty"`
}

// appendix is a second JSON value in a kit file. Older releases reject unknown fields in the first
// value, but read no further, so they can still restore with the kit. Their ceremonies drop the
// appendix, so it must hold only what the kit can work without.
type appendix struct {
	LastSigned map[string][]byte `json:"last_signed,omitempty"`
	Founders   Founders          `json:"founders,omitzero"`
	Sharing    *sharing          `json:"sharing,omitempty"` // only in kits with custodians, which older releases cannot open
}

// Options describes a new kit.
type Options struct {
	Root      *Root           // nil creates a kit without a root
	PermitDNS []string        // empty means the constraints of Root
	EscrowKey *rsa.PrivateKey // nil generates one
	Founders  Founders        // zero if the cluster is not known
}

// New generates the keys of a kit.
func New(o Options) (*Kit, error) {
	var err error
	if o.EscrowKey == nil {
		if o.EscrowKey, err = rsa.GenerateKey(rand.Reader, escrowBits); err != nil {
			return nil, err
		}
	}
	recovery, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	backup, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, err
	}
	k := &Kit{stored: stored{Format: kitFormat, BackupKey: backup.String()}}
	k.Founders = o.Founders
	if k.EscrowKey, err = x509.MarshalPKCS8PrivateKey(o.EscrowKey); err != nil {
		return nil, err
	}
	if k.RecoveryKey, err = x509.MarshalPKCS8PrivateKey(recovery); err != nil {
		return nil, err
	}
	if o.Root != nil {
		if err := k.setRoot(o.Root, o.PermitDNS); err != nil {
			return nil, err
		}
	}
	return k, k.parseKeys()
}

func (k *Kit) parseKeys() (err error) {
	escrow, err := parsePrivateKey(k.EscrowKey)
	if err != nil {
		return err
	}
	if k.escrow, _ = escrow.(*rsa.PrivateKey); k.escrow == nil {
		return errors.New("the escrow key is not an RSA key")
	}
	if _, err := envelope.ParseRecipient(spkiOf(k.escrow)); err != nil {
		return fmt.Errorf("escrow key: %w", err)
	}
	if k.recovery, err = parsePrivateKey(k.RecoveryKey); err != nil {
		return err
	}
	if k.backup, err = age.ParseX25519Identity(k.BackupKey); err != nil {
		return errors.New("the backup key is invalid") // the parser's error could quote it
	}
	if k.Root != nil {
		k.root, err = userinput.ParseCertificate(k.Root)
	}
	return err
}

func parsePrivateKey(der []byte) (crypto.Signer, error) {
	key, err := x509.ParsePKCS8PrivateKey(der)
	if signer, ok := key.(crypto.Signer); ok {
		return signer, nil
	}
	return nil, errors.Join(errors.New("a private key is invalid"), err)
}

func spkiOf(key crypto.Signer) []byte {
	spki, _ := pqx509.MarshalPKIXPublicKey(key.Public()) // fails only for types that PKCS #8 does not have
	return spki
}

// Encrypt returns the content of the kit's file.
func (k *Kit) Encrypt(key Key) ([]byte, error) { return k.encryptFile(key, workFactor) }

func (k *Kit) encryptFile(key Key, cost int) ([]byte, error) {
	plain, err := k.encode(key.sharing)
	if err != nil {
		return nil, err
	}
	defer clear(plain)
	body, err := encryptWithCost(plain, key.passphrase, cost)
	if err != nil {
		return nil, err
	}
	return formatFile(body, key.sharing)
}

// encode returns the plaintext of the kit's file.
func (k *Kit) encode(s *sharing) ([]byte, error) {
	plain, err := json.Marshal(k.stored)
	if err != nil {
		return nil, err
	}
	defer clear(plain)
	more, err := json.Marshal(appendix{k.LastSigned, k.Founders, s})
	return slices.Concat(plain, more, []byte("\n")), err
}

// decodeKit is the inverse of encode. name is used in errors.
func decodeKit(name string, plain []byte) (*Kit, *sharing, error) {
	// A field that this release does not know would be lost when it writes the kit.
	k := new(Kit)
	d := json.NewDecoder(bytes.NewReader(plain))
	d.DisallowUnknownFields()
	var more appendix
	if d.Decode(&k.stored) != nil || k.Format != kitFormat || d.More() && d.Decode(&more) != nil {
		return nil, nil, &userinput.Error{Name: name, Cause: "is not a kit, or is from a later release", Remedy: "install a newer release on this machine"}
	}
	k.LastSigned = more.LastSigned
	k.Founders = more.Founders
	if err := k.parseKeys(); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	return k, more.Sharing, nil
}

// BackupIdentity returns the age identity file that decrypts the cluster's backups.
func (k *Kit) BackupIdentity() []byte { return []byte(k.BackupKey + "\n") }

// PrivateEscrowKey returns the key that opens escrow copies, so that a new kit can take it over.
func (k *Kit) PrivateEscrowKey() *rsa.PrivateKey { return k.escrow }

// RecoveryAdmin returns the private key of the recovery admin.
func (k *Kit) RecoveryAdmin() crypto.Signer { return k.recovery }

// node returns the name that a node had at the last ceremony, or "" if it was not a member.
func (r *record) node(id lifecycle.NodeID) string {
	for _, n := range r.Nodes {
		if n.ID == id {
			return n.Name
		}
	}
	return ""
}
