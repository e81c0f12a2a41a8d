package kit

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"time"

	"filippo.io/age"

	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

// MaxDocumentSize is the size limit of a request or response, in bytes. A copy of a key takes
// about 4 KB of it.
const MaxDocumentSize = 32 << 20

// Public is the content of kit.pub.
type Public struct {
	Root            []byte   `json:"root,omitempty"` // DER
	PermitDNS       []string `json:"permit_dns,omitempty"`
	EscrowKey       []byte   `json:"escrow_key"`   // DER SubjectPublicKeyInfo
	RecoveryKey     []byte   `json:"recovery_key"` // likewise
	BackupRecipient string   `json:"backup_recipient"`
}

// Request is what a cluster needs from its kit.
type Request struct {
	wire.Ceremony
	CreatedAt time.Time         `json:"created_at"`
	CSRs      map[string]string `json:"csrs"`      // PEM, by kid
	Escrow    map[string][]byte `json:"escrow"`    // escrow copies, by kid
	Transfers []wire.Transfer   `json:"transfers"` // each has a transport key
}

// Response is what a ceremony has signed and encrypted. It contains no secret.
type Response struct {
	Cluster      string        `json:"cluster"`
	ClusterID    string        `json:"cluster_id"`
	Epoch        uint64        `json:"epoch"`
	Root         []byte        `json:"root,omitempty"` // DER
	CRL          []byte        `json:"crl,omitempty"`  // DER
	Certificates []SignedCA    `json:"certificates"`
	Copies       []WrappedCopy `json:"copies"`
	Kit          *Public       `json:"kit,omitempty"` // nil if an older release ran the ceremony
}

// SignedCA is a new certificate for an issuing CA.
type SignedCA struct {
	Issuer  string `json:"issuer"`
	Version uint64 `json:"version"`
	KID     string `json:"kid"`
	DER     []byte `json:"der"`
}

// Copy identifies one node's copy of a shared key.
type Copy struct {
	Key     string           `json:"key"`
	Version uint64           `json:"version"`
	KID     string           `json:"kid"`
	Node    string           `json:"node"`
	NodeID  lifecycle.NodeID `json:"node_id"`
}

// WrappedCopy is a shared key, encrypted with the transport key of one transfer.
type WrappedCopy struct {
	Copy
	Transfer string `json:"transfer"`
	Envelope []byte `json:"envelope"`
}

// Document is a file that is carried to or from the offline machine.
type Document interface {
	*Public | *Request | *Response
	kind() documentKind
}

type documentKind struct{ name, createdBy string }

func (*Public) kind() documentKind   { return documentKind{"public kit file", "init"} }
func (*Request) kind() documentKind  { return documentKind{"ceremony request", "request"} }
func (*Response) kind() documentKind { return documentKind{"ceremony response", "run"} }

// A Fingerprint is the hex SHA-256 of a Document. The file contains it, which reveals accidental
// changes. To rule out deliberate ones, the operator compares it on both machines.
type Fingerprint string

type container struct {
	Type    string          `json:"chancery"`
	SHA256  Fingerprint     `json:"sha256"`
	Content json.RawMessage `json:"content"`
}

// fingerprintOf ignores white space, which editors and mail programs change.
func fingerprintOf(content []byte) Fingerprint {
	var compact bytes.Buffer
	if json.Compact(&compact, content) != nil {
		return ""
	}
	return Fingerprint(sha256Hex(compact.Bytes()))
}

func sha256Hex(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// Marshal returns the file of a document.
func Marshal[D Document](d D) ([]byte, Fingerprint, error) {
	content, err := json.Marshal(d)
	if err != nil {
		return nil, "", err
	}
	c := container{d.kind().name, fingerprintOf(content), content}
	file, err := json.MarshalIndent(c, "", "  ")
	return append(file, '\n'), c.SHA256, err
}

// Unmarshal parses the file of a document into d. name is used in errors.
func Unmarshal[D Document](name string, file []byte, d D) (Fingerprint, error) {
	want := d.kind()
	remedy := "use the file that chancery ceremony " + want.createdBy + " wrote"
	var c container
	text, err := userinput.Normalize(name, file)
	// The parser's error could quote a key file that was passed by mistake.
	if err != nil || json.Unmarshal(text, &c) != nil || c.Type != want.name {
		return "", &userinput.Error{Name: name, Cause: "is not a complete " + want.name, Remedy: remedy}
	}
	if c.SHA256 == "" || c.SHA256 != fingerprintOf(c.Content) {
		return "", &userinput.Error{Name: name, Cause: "was modified after it was written", Remedy: remedy}
	}
	if err = checkLimits(c.Content); err == nil {
		err = json.Unmarshal(c.Content, d)
	}
	if err != nil {
		return "", &userinput.Error{Name: name, Cause: "is not a valid " + want.name, Remedy: err.Error()}
	}
	return c.SHA256, nil
}

// Public returns the public parts of the kit.
func (k *Kit) Public() *Public {
	return &Public{Root: k.Root, PermitDNS: k.PermitDNS, EscrowKey: spkiOf(k.escrow), RecoveryKey: spkiOf(k.recovery), BackupRecipient: k.backup.Recipient().String()}
}

// Check validates a Public that was read from a file.
func (p *Public) Check(now time.Time) error {
	if p.Root != nil {
		root, err := userinput.ParseCertificate(p.Root)
		if err != nil {
			return fmt.Errorf("root: %w", err)
		}
		if now.Before(root.NotBefore) || now.After(root.NotAfter) {
			return fmt.Errorf("its root is valid only from %s to %s, so a clock is wrong: if it is the offline machine's, correct it and create a new kit",
				root.NotBefore.Format(time.DateOnly), root.NotAfter.Format(time.DateOnly))
		}
	}
	if _, err := envelope.ParseRecipient(p.EscrowKey); err != nil {
		return fmt.Errorf("escrow key: %w", err)
	}
	if _, err := x509.ParsePKIXPublicKey(p.RecoveryKey); err != nil {
		return fmt.Errorf("recovery key: %w", err)
	}
	if _, err := age.ParseX25519Recipient(p.BackupRecipient); err != nil {
		return fmt.Errorf("backup recipient: %w", err)
	}
	return lifecycle.CheckNames("name constraint", p.PermitDNS)
}

// Fingerprint returns the fingerprint of the file that Marshal writes for p.
func (p *Public) Fingerprint() Fingerprint {
	content, _ := json.Marshal(p) // it has only strings and bytes
	return fingerprintOf(content)
}

// RecoveryKeySHA256 returns the recovery admin's key as a principal's certs list contains it.
func (p *Public) RecoveryKeySHA256() string { return sha256Hex(p.RecoveryKey) }

// Permits reports whether a DNS name or subtree is within the kit's constraints.
func (p *Public) Permits(name string) bool { return within(p.PermitDNS, []string{name}) }
