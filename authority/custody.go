package authority

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/hsm/envelope"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// SharingSpec requests shared custody. A node generates the key unless PublicKey is set: then it
// is imported, or adopted if Object is set too. Public keys are DER SubjectPublicKeyInfo.
type SharingSpec struct {
	Nodes       []string // empty = every signer
	EscrowKey   []byte   // empty = the kit's, unless the key exists already
	NoEscrow    bool
	PublicKey   []byte
	Object      string   // PKCS#11 URI
	Chain       [][]byte // the key's certificate, then its issuers
	ThroughHost bool
	KID         string // the kid that an existing JWT key keeps; "" = its thumbprint
}

// Normalize fills in the custody, algorithm and size that a shared key's spec implies.
func (spec *KeySpec) Normalize() error {
	if spec.Sharing == nil && spec.Custody != string(lifecycle.Shared) {
		return nil
	}
	if spec.Custody = cmp.Or(spec.Custody, string(lifecycle.Shared)); spec.Custody != string(lifecycle.Shared) {
		return Refuse(state.Invalid, "use --custody shared", "escrow, import and adoption require shared custody, got %.40q", spec.Custody)
	}
	spec.Sharing = new(*cmp.Or(spec.Sharing, &SharingSpec{}))
	if spec.Node != "" {
		spec.Sharing.Nodes, spec.Node = append(slices.Clip(spec.Sharing.Nodes), spec.Node), ""
	}
	if len(spec.Sharing.PublicKey) == 0 {
		return nil
	}
	pub, err := hsm.ParseSPKI(spec.Sharing.PublicKey)
	if err != nil {
		return Refuse(state.Invalid, "", "invalid public key: %v", err)
	}
	for _, alg := range lifecycle.Algorithms {
		if spec.Alg == "" && hsm.CheckKey(alg, pub) == nil {
			spec.Alg = string(alg)
		}
	}
	if spec.Alg == "" {
		return Refuse(state.Unsupported, "", "the key must be P-256, P-384, Ed25519, ML-DSA, or RSA with %d to %d bits", lifecycle.MinRSABits, lifecycle.MaxRSABits)
	}
	if key, ok := pub.(*rsa.PublicKey); ok && spec.Bits == 0 {
		spec.Bits = key.N.BitLen()
	}
	return nil
}

// kidOf validates the public key of a shared version and returns its kid.
func kidOf(spki []byte, alg lifecycle.Algorithm, bits int) (string, error) {
	pub, err := hsm.ParseSPKI(spki)
	if err != nil {
		return "", err
	}
	// Compromised keys are recorded by the hash of these bytes.
	if der, err := hsm.MarshalSPKI(pub); err != nil || !bytes.Equal(der, spki) {
		return "", errors.New("it is not in canonical DER")
	}
	if hsm.CheckKey(alg, pub) != nil {
		return "", fmt.Errorf("it is not a key for %s", alg)
	}
	if key, ok := pub.(*rsa.PublicKey); ok {
		if key.N.BitLen() != bits {
			return "", fmt.Errorf("it has %d bits, not %d", key.N.BitLen(), bits)
		}
		if _, err := pki.KeyType(key); err != nil {
			return "", err
		}
	}
	return publish.Thumbprint(spki)
}

// planSharing validates a spec for a key with this algorithm and size.
func planSharing(v *state.View, spec *SharingSpec, alg lifecycle.Algorithm, bits int) (*command.Sharing, error) {
	c := &command.Sharing{Provenance: lifecycle.Dealt, Chain: spec.Chain, ThroughHost: spec.ThroughHost}
	for _, name := range spec.Nodes {
		n, err := FindNode(v, name)
		if err != nil {
			return nil, err
		}
		if !n.Signs() {
			return nil, Refuse(state.NodeNotMember, "chancery node show "+n.Name, "node %s cannot hold the key, because it is not a signing member", n.Name)
		}
		c.Nodes = append(c.Nodes, n.ID)
	}
	slices.Sort(c.Nodes)
	c.Nodes = slices.Compact(c.Nodes)
	switch escrow, external := len(spec.EscrowKey) > 0, len(spec.PublicKey) > 0; {
	case spec.Object != "" && !external:
		return nil, Refuse(state.Invalid, "add --public-key FILE", "adoption requires the object's public key")
	case spec.KID != "" && !external:
		return nil, Refuse(state.Invalid, "chancery key import NAME --kid KID", "only an imported or adopted key can keep a kid")
	case escrow && spec.NoEscrow:
		return nil, Refuse(state.Invalid, "", "--escrow and --no-escrow exclude each other")
	case escrow:
		if _, err := envelope.ParseRecipient(spec.EscrowKey); err != nil {
			return nil, Refuse(state.Invalid, "openssl genrsa -out escrow.key 3072 && openssl pkey -in escrow.key -pubout -out escrow.pub", "invalid escrow key: %v", err)
		}
		c.EscrowKey = spec.EscrowKey
	case spec.NoEscrow, external:
	case v.Cluster().EscrowKey() == nil && v.Cluster().Kit != nil:
		return nil, Refuse(state.Invalid, "finish the upgrade, as chancery status describes; or add --escrow FILE with an RSA public key, or --no-escrow",
			"the cluster does not have its kit's escrow key yet, so a shared key requires a decision about escrow: without it, no other node can ever receive the key")
	case v.Cluster().EscrowKey() == nil:
		return nil, Refuse(state.Invalid, "give the cluster a kit, as chancery status describes; or add --escrow FILE with an RSA public key, or --no-escrow",
			"the cluster has no kit, so a shared key requires a decision about escrow: without it, no other node can ever receive the key")
	default:
		c.EscrowKey, c.KitEscrow = v.Cluster().EscrowKey(), true
	}
	if len(spec.PublicKey) == 0 {
		return c, nil
	}
	var err error
	if c.KID, err = kidOf(spec.PublicKey, alg, bits); err != nil {
		return nil, Refuse(state.Invalid, "", "invalid public key: %v", err)
	}
	c.Provenance, c.SPKI = lifecycle.Imported, spec.PublicKey
	if spec.KID != "" && spec.KID != c.KID {
		if err := lifecycle.CheckImportedKID(spec.KID, c.SPKI); err != nil {
			return nil, Refuse(state.Invalid, "add --kid none to use the key's thumbprint instead", "%v", err)
		}
		c.ImportedKID = spec.KID
	}
	if spec.Object != "" {
		locator, err := hsm.ParseLocator(spec.Object)
		if err != nil {
			return nil, Refuse(state.Invalid, "", "%v", err)
		}
		c.Provenance, c.Object = lifecycle.Adopted, string(locator)
	}
	return c, checkChain(c.SPKI, c.Chain)
}

// checkChain checks that a chain starts with the key's certificate and continues with its issuers.
func checkChain(spki []byte, chain [][]byte) error {
	var below *x509.Certificate
	for i, der := range chain {
		cert, err := userinput.ParseCertificate(der)
		switch {
		case err != nil:
			return Refuse(state.Invalid, "", "certificate %d of the chain: %v", i+1, err)
		case below == nil && !bytes.Equal(cert.RawSubjectPublicKeyInfo, spki):
			return Refuse(state.Invalid, "", "the key does not match the certificate of %s", cert.Subject)
		case below != nil && cert.CheckSignature(below.SignatureAlgorithm, below.RawTBSCertificate, below.Signature) != nil:
			return Refuse(state.Invalid, "", "the certificate of %s was not signed by %s, which follows it in the chain", below.Subject, cert.Subject)
		}
		below = cert
	}
	return nil
}

// planRotation plans the holders of a key's next version.
func (s *Service) planRotation(v *state.View, k *lifecycle.Key, spec RotateSpec) (c *command.PrepareVersion, err error) {
	c = &command.PrepareVersion{Key: k.ID, Version: k.Newest + 1}
	if c.Alg, c.Bits = compose.NewAlgorithm(spec.Alg, spec.Bits); c.Alg == "" && c.Bits != 0 {
		return nil, Refuse(state.Invalid, "add --alg", "a key size requires an algorithm")
	}
	placed := k.PlacedOn
	switch {
	case len(spec.Pairs) > 0 && (k.Sharing != nil || spec.Sharing != nil):
		return nil, Refuse(state.Invalid, "chancery key rotate "+string(k.ID), "a lost version of a shared key cannot be taken from the key stores")
	case spec.Sharing != nil:
		if c.Sharing, err = planSharing(v, spec.Sharing, k.Alg, k.Bits); err != nil {
			return nil, err
		}
		if c.Sharing.Provenance.External() {
			return nil, Refuse(state.Invalid, "chancery key import NEW-NAME", "a rotation cannot import or adopt a key")
		}
		placed = c.Sharing.Includes
	}
	c.Instances, err = s.intents(v, placed)
	return c, err
}

// findShared returns a shared version. Number 0 selects the active one, or else the newest.
func findShared(v *state.View, k *lifecycle.Key, number uint64) (*lifecycle.Version, error) {
	ver, err := findVersion(v, k, cmp.Or(number, k.Active, k.Newest))
	if err == nil && ver.Shared == nil {
		return nil, Refuse(state.Invalid, "chancery key show "+string(k.ID), "%s version %d is not shared: its private keys cannot leave their nodes", k.ID, ver.Number)
	}
	return ver, err
}

// ShareSpec requests the transfer of a shared version to a node, or cancels it.
type ShareSpec struct {
	Key, Node   string
	Version     uint64 // 0 = the active one, or else the newest
	Cancel      bool
	ThroughHost bool
}

// ShareKey opens or cancels a transfer. The envelope must come from the escrow or the original
// file, because no holder can export the key.
func (s *Service) ShareKey(ctx context.Context, req Request, spec ShareSpec) (Result, error) {
	return s.changeKey(ctx, req, permission.KeyCustody, spec.Key, func(v *state.View, k *lifecycle.Key) (command.Body, error) {
		ver, err := findShared(v, k, spec.Version)
		if err != nil {
			return nil, err
		}
		n, err := FindNode(v, spec.Node)
		if err != nil {
			return nil, err
		}
		t, old := v.OpenTransfer(k.ID, ver.Number, n.ID), v.InstanceByKID(ver.Shared.KID, n.ID)
		switch {
		case spec.Cancel && t == nil:
			return nil, Refuse(state.IllegalTransition, "", "node %s has no open request for %s version %d", n.Name, k.ID, ver.Number)
		case spec.Cancel:
			return &command.CloseTransfer{TransferRef: command.RefOf(t), Reason: "cancelled by " + req.Caller.Principal}, nil
		case ver.Provenance() == lifecycle.Dealt && ver.Shared.EscrowKey == nil && old == nil:
			return nil, Refuse(state.Invalid, "chancery key rotate "+spec.Key, "%s version %d has no escrow, so no other node can receive it", k.ID, ver.Number)
		}
		c := &command.ShareKey{Key: k.ID, Version: ver.Number, Instance: command.Intent{Node: n.ID}, ThroughHost: spec.ThroughHost}
		rand.Read(c.Instance.CKAID[:])
		return c, nil
	})
}

// EnvelopeSpec is a private key that a client has wrapped for one transfer.
type EnvelopeSpec struct {
	Node     string
	Transfer lifecycle.CKAID
	Data     []byte
}

// DeliverySpec has the envelopes of an import, or of a transfer from escrow.
type DeliverySpec struct {
	Key       string
	Version   uint64
	KID       string
	Envelopes []EnvelopeSpec
	Escrow    []byte
}

// DeliverEnvelopes passes envelopes to the nodes. It needs no approval, because a node accepts
// only the approved key.
func (s *Service) DeliverEnvelopes(ctx context.Context, req Request, spec DeliverySpec) (Result, error) {
	return s.changeKey(ctx, req, permission.KeyCustody, spec.Key, func(v *state.View, k *lifecycle.Key) (command.Body, error) {
		ver, err := findShared(v, k, spec.Version)
		if err != nil {
			return nil, err
		}
		if ver.Shared.SPKI == nil {
			return nil, Refuse(state.Invalid, "", "%s version %d is generated by a node and accepts no imported key", k.ID, ver.Number)
		}
		c := &command.DealKey{Key: k.ID, Version: ver.Number, SPKI: ver.Shared.SPKI, KID: spec.KID, Escrow: spec.Escrow}
		for _, e := range spec.Envelopes {
			n, err := FindNode(v, e.Node)
			if err != nil {
				return nil, err
			}
			c.Envelopes = append(c.Envelopes, command.KeyEnvelope{Node: n.ID, Transfer: e.Transfer, Data: e.Data})
		}
		return c, checkEnvelopes(v, ver, c)
	})
}

// checkEnvelopes rejects data that cannot be an envelope, so that a key file that was sent by
// mistake does not reach the Raft log.
func checkEnvelopes(v *state.View, ver *lifecycle.Version, c *command.DealKey) error {
	check := func(recipient, data []byte) error {
		if len(recipient) == 0 || len(data) == 0 {
			return nil // the dry run has the precise error
		}
		key, err := envelope.ParseRecipient(recipient)
		if err == nil {
			_, _, err = envelope.Split(key, data)
		}
		_, pkcs8 := x509.ParsePKCS8PrivateKey(data)
		_, pkcs1 := x509.ParsePKCS1PrivateKey(data)
		if err != nil || pkcs8 == nil || pkcs1 == nil || userinput.IsPrivateKeyDER(data) || bytes.Contains(data, []byte("PRIVATE KEY")) {
			return Refuse(state.Invalid, "create it with chancery key rewrap", "the data is not an envelope for this request")
		}
		return nil
	}
	err := check(ver.Shared.EscrowKey, c.Escrow)
	for _, e := range c.Envelopes {
		if t := v.OpenTransfer(c.Key, c.Version, e.Node); t != nil {
			err = cmp.Or(err, check(t.TransportKey, e.Data))
		}
	}
	return err
}

// Escrow returns the escrow envelope of a version, after recording the request in the audit journal.
func (s *Service) Escrow(ctx context.Context, v *state.View, caller Caller, name string, number uint64) ([]byte, error) {
	_, synced, err := s.decideAhead(ctx, v, Request{Caller: caller}, permission.KeyCustody, lifecycle.KeyID(name))
	if err != nil {
		return nil, err
	}
	if err := synced(ctx); err != nil {
		return nil, err
	}
	k, err := FindKey(v, name)
	if err != nil {
		return nil, err
	}
	if err := deniedIf(v.KeyMaterialDenial(v.Principal(caller.Principal), k.ID)); err != nil {
		s.recordOutcome(Request{Caller: caller}, permission.KeyCustody, k.ID, state.Outcome{}, err)
		return nil, err
	}
	ver, err := findShared(v, k, number)
	if err != nil {
		return nil, err
	}
	if ver.Shared.Escrow == nil {
		return nil, Refuse(state.Invalid, "chancery key show "+name, "%s version %d has no escrow envelope", name, ver.Number)
	}
	return ver.Shared.Escrow, nil
}

// unerasableCopies describes the copies of a version that its destruction does not reach.
func unerasableCopies(v *state.View, ver *lifecycle.Version) (warnings []string) {
	s := ver.Shared
	if s == nil {
		return nil
	}
	switch s.Provenance {
	case lifecycle.Adopted:
		warnings = append(warnings, "the adopted object "+s.Object+" is not erased: delete it with the HSM's own tools")
	case lifecycle.Imported:
		warnings = append(warnings, "the file that the key was imported from is not erased")
	}
	if s.EscrowKey != nil {
		warnings = append(warnings, "escrow envelopes in exports, backups and the Raft log are not erased: the escrow key "+s.EscrowKeyHash()+" opens them")
	}
	for _, i := range v.Instances(ver.Key, ver.Number) {
		if n := v.Node(i.Node); n.Status == lifecycle.Removed && slices.Contains(s.Holders, n.ID) {
			warnings = append(warnings, "the copy on the removed node "+n.Name+" is not erased")
		}
	}
	return warnings
}

// AnnounceTransportKey records the public key under which the node receives a shared key.
func (p *Peer) AnnounceTransportKey(ctx context.Context, c *command.AnnounceTransportKey) (state.Outcome, error) {
	n, err := p.admit(ctx, "transfer.announce", c.Node)
	if err != nil {
		return state.Outcome{}, err
	}
	if err := checkTransportKey(c.SPKI); err != nil {
		return state.Outcome{}, err
	}
	return p.s.proposeStatement(ctx, n, c, p.signature)
}

// RegisterTransportKey records the node's reusable transport key, or why it cannot share keys.
func (p *Peer) RegisterTransportKey(ctx context.Context, c *command.RegisterTransportKey) (state.Outcome, error) {
	n, err := p.admit(ctx, "transfer.announce", c.Node)
	if err != nil {
		return state.Outcome{}, err
	}
	if len(c.SPKI) > 0 {
		if err := checkTransportKey(c.SPKI); err != nil {
			return state.Outcome{}, err
		}
	}
	return p.s.proposeStatement(ctx, n, c, p.signature)
}

func checkTransportKey(spki []byte) error {
	if key, err := envelope.ParseRecipient(spki); err != nil || key.N.BitLen() != hsm.TransportBits {
		return Refuse(state.Invalid, "", "a transport key must be RSA with %d bits", hsm.TransportBits)
	}
	return nil
}

// DealKey records a shared key that the node has generated, and its envelopes.
func (p *Peer) DealKey(ctx context.Context, c *command.DealKey) (state.Outcome, error) {
	n, err := p.admit(ctx, "transfer.deal", c.Dealer)
	if err != nil {
		return state.Outcome{}, err
	}
	k, err := FindKey(p.s.View(), string(c.Key))
	if err != nil {
		return state.Outcome{}, err
	}
	k = k.ForVersion(c.Version)
	if kid, err := kidOf(c.SPKI, k.Alg, k.Bits); err != nil || kid != c.KID {
		return state.Outcome{}, Refuse(state.Invalid, "", "the dealt public key must be a %s key with the kid %.60q", k.Alg, c.KID)
	}
	return p.s.proposeStatement(ctx, n, c, p.signature)
}

// CloseTransfer records that the node cannot receive a shared key.
func (p *Peer) CloseTransfer(ctx context.Context, c *command.CloseTransfer) (state.Outcome, error) {
	return p.propose(ctx, "transfer.close", c.Node, c)
}

// ConfirmCleanup records that the node has cleaned up a transfer to itself, or to the node whose
// key store it has taken over.
func (p *Peer) ConfirmCleanup(ctx context.Context, c *command.ConfirmCleanup) (state.Outcome, error) {
	about := c.Node
	if n := p.s.View().Node(p.id); n != nil && about != "" && about == n.Predecessor {
		about = p.id
	}
	return p.propose(ctx, "transfer.cleanup", about, c)
}
