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
	"io"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"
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
	RecoveryAdminName = "recovery"

	kitFormat  = 1
	escrowBits = 3072

	// maxWorkFactor limits the memory that a damaged file can make scrypt use to 1 GiB.
	maxWorkFactor = 20
)

// workFactor is the scrypt cost of a new file, as a power of two. Tests lower it.
var workFactor = 18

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
}

// appendix is a second JSON value in a kit file. Older releases reject unknown fields in the first
// value, but read no further, so they can still restore with the kit. Their ceremonies drop the
// appendix, so it must hold only what the kit can work without.
type appendix struct {
	LastSigned map[string][]byte `json:"last_signed,omitempty"`
}

// Options describes a new kit.
type Options struct {
	Root      *Root           // nil creates a kit without a root
	PermitDNS []string        // empty means the constraints of Root
	EscrowKey *rsa.PrivateKey // nil generates one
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
		k.root, err = x509.ParseCertificate(k.Root)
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

// Encrypt returns the content of the kit's file: ASCII-armored age with a passphrase.
func (k *Kit) Encrypt(passphrase string) ([]byte, error) {
	recipient, err := age.NewScryptRecipient(passphrase)
	if err != nil {
		return nil, err
	}
	recipient.SetWorkFactor(workFactor)
	plain, err := json.Marshal(k.stored)
	if err != nil {
		return nil, err
	}
	defer clear(plain)
	var file bytes.Buffer
	armored := armor.NewWriter(&file)
	w, err := age.Encrypt(armored, recipient)
	if err != nil {
		return nil, err
	}
	if _, err = w.Write(plain); err == nil {
		err = json.NewEncoder(w).Encode(appendix{k.LastSigned})
	}
	if err := errors.Join(err, w.Close(), armored.Close()); err != nil {
		return nil, err
	}
	if file.Len() > MaxSize {
		return nil, fmt.Errorf("the kit would be larger than %d bytes, so it could not be opened again", MaxSize)
	}
	return file.Bytes(), nil
}

// Decrypt opens the content of a kit file. It calls passphrase only if data looks like a kit. name is
// used in errors.
func Decrypt(name string, data []byte, passphrase func() (string, error)) (*Kit, error) {
	text, err := userinput.Text(name, data)
	if err != nil || !bytes.HasPrefix(bytes.TrimSpace([]byte(text)), []byte(armor.Header)) {
		return nil, &userinput.Error{Name: name, Cause: "is not a kit", Remedy: "use the file that chancery ceremony init created, without .pub"}
	}
	secret, err := passphrase()
	if err != nil {
		return nil, err
	}
	identity, err := age.NewScryptIdentity(secret)
	if err != nil {
		return nil, err
	}
	identity.SetMaxWorkFactor(maxWorkFactor)
	r, err := age.Decrypt(armor.NewReader(bytes.NewReader([]byte(text))), identity)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, &userinput.Error{Name: name, Cause: "cannot be decrypted", Remedy: "the passphrase is wrong"}
	}
	var plain []byte
	if err == nil {
		plain, err = io.ReadAll(r)
	}
	defer clear(plain)
	if err != nil {
		return nil, &userinput.Error{Name: name, Cause: "is damaged", Remedy: "use another copy of the kit"}
	}
	// A field that this release does not know would be lost when it writes the kit.
	k := new(Kit)
	d := json.NewDecoder(bytes.NewReader(plain))
	d.DisallowUnknownFields()
	var more appendix
	if d.Decode(&k.stored) != nil || k.Format != kitFormat || d.More() && d.Decode(&more) != nil {
		return nil, &userinput.Error{Name: name, Cause: "is not a kit, or is from a later release", Remedy: "install a newer release on this machine"}
	}
	k.LastSigned = more.LastSigned
	if err := k.parseKeys(); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return k, nil
}

// BackupIdentity returns the age identity file that decrypts the cluster's backups.
func (k *Kit) BackupIdentity() []byte { return []byte(k.BackupKey + "\n") }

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
