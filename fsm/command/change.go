package command

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// The SSHSIG namespaces of Header.Signatures.
const (
	ChangeNamespace = "chancery-change" // a caller's signature over Change.Statement
	NodeNamespace   = "chancery-node"   // a node's signature with its identity key
)

// maxStatementLinesBytes keeps a statement within the size that sshsig verifies.
const maxStatementLinesBytes = 48 << 10

// Base identifies what a change replaces, so that a delayed change is void once that has changed.
// The zero value means that it replaces nothing.
type Base struct {
	Revision uint64
	Content  []byte // CBOR; may be empty
}

// NodeBase is the Base.Content of a change to a node.
type NodeBase struct {
	Voter   bool `cbor:"1,keyasint,omitempty"`
	Signer  bool `cbor:"2,keyasint,omitempty"`
	Removed bool `cbor:"3,keyasint,omitempty"`
}

// NodeBaseOf returns the roles of a node.
func NodeBaseOf(n *lifecycle.Node) NodeBase {
	return NodeBase{Voter: n.Voter, Signer: n.Signer, Removed: n.Status == lifecycle.Removed}
}

// Change is a command as its caller signs it.
type Change struct {
	Cluster   string
	Epoch     uint64
	Actor     string
	RequestID string
	Base      Base
	Body      Body

	// NodeName returns the name of a node in Body. The statement contains both name and id,
	// because the caller knows only the name and gets the id from the leader.
	NodeName func(lifecycle.NodeID) string
}

// Statement returns the text that the caller signs. It is the same for a direct change and for a
// proposal of it. The format must never change, because the log has signatures over it.
func (c *Change) Statement() ([]byte, error) {
	effect, err := changeLines(c.Body, c.NodeName)
	if err != nil {
		return nil, err
	}
	if len(strings.Join(effect, "\n")) > maxStatementLinesBytes {
		effect = []string{effect[0], "intent: " + IntentDigest(effect)}
	}
	base := "none"
	if c.Base.Revision != 0 || len(c.Base.Content) > 0 {
		base = strconv.FormatUint(c.Base.Revision, 10) + " " + sha256Hex(c.Base.Content)
	}
	lines := append([]string{"chancery-change/1", "cluster: " + c.Cluster, "epoch: " + strconv.FormatUint(c.Epoch, 10),
		"actor: " + c.Actor, "request: " + c.RequestID, "base: " + base}, effect...)
	if i := slices.IndexFunc(lines, func(l string) bool { return strings.ContainsAny(l, "\r\n") }); i >= 0 {
		return nil, fmt.Errorf("a signed change must not contain a line break, got %.80q", lines[i])
	}
	return []byte(strings.Join(lines, "\n") + "\n"), nil
}

// Requested returns the change inside an OpenProposal or a BreakGlass, and any other command as it is.
func Requested(b Body) (Body, error) {
	switch c := b.(type) {
	case *OpenProposal:
		return c.Plan.Open()
	case *BreakGlass:
		return c.Plan.Open()
	}
	return b, nil
}

// changeLines extends IntentOf to every command that a caller signs. It omits what the leader plans
// and Apply bounds: CKA_IDs, the nodes that create key pairs, and deadlines that follow from a policy.
func changeLines(b Body, nodeName func(lifecycle.NodeID) string) ([]string, error) {
	inner, err := Requested(b)
	if err != nil {
		return nil, err
	}
	in := &intentLines{}
	in.text("command", inner.Kind().String())
	if !in.keyChange(inner) && !in.accessChange(inner) && !in.nodeChange(inner) {
		_, _, lines, ok := IntentOf(inner)
		if !ok {
			return nil, fmt.Errorf("a caller cannot sign %s", inner.Kind())
		}
		in.lines = append(in.lines, lines[2:]...) // without the heading
	}
	for _, id := range NamedNodes(inner) {
		in.text("node-name", nodeName(id)+" "+string(id))
	}
	if glass, ok := b.(*BreakGlass); ok {
		in.text("break-glass-reason", glass.Reason)
	}
	return in.lines, nil
}

func (in *intentLines) keyChange(b Body) bool {
	switch c := b.(type) {
	case *CreateKey:
		in.setPolicy(&SetPolicy{Key: c.Name, Owner: c.Owner, Reason: c.Reason, Labels: c.Labels, Policy: c.Policy})
		in.text("purpose", string(c.Purpose))
		in.text("algorithm", string(c.Alg))
		in.number("bits", int64(c.Bits))
		in.text("custody", string(c.Custody))
		in.text("node", string(c.Node))
		in.text("certified-by", string(c.Issuer))
		in.optionalSharing(c.Sharing)
	case *CreateIssuer:
		in.text("kind", string(c.Of))
		in.text("parent", string(c.Parent))
		in.keyChange(&c.Key)
		in.issuer(&SetIssuer{Issuer: c.Key.Name, Terms: c.Terms})
		in.importedCA(c.Imported)
	case *PrepareVersion:
		in.version(c.Key, c.Version)
		in.optionalSharing(c.Sharing)
		in.text("comment", c.Comment)
	case *ActivateVersion:
		in.version(c.Key, c.Version)
		in.flag("early", c.Early)
		in.text("comment", c.Comment)
	case *Replace:
		in.version(c.Key, c.Version)
		in.revocation(c.Revocation())
	case *Revoke:
		in.text("key", string(c.Key))
		in.revocation(c)
	case *DeactivateVersion:
		in.version(c.Key, c.Version)
		in.text("comment", c.Comment)
	case *ResumeRotation:
		in.text("key", string(c.Key))
		in.text("comment", c.Comment)
	case *DealKey:
		in.version(c.Key, c.Version)
		in.text("kid", c.KID)
		for _, e := range c.Envelopes {
			in.text("envelope", string(e.Node)+" "+e.Transfer.String()+" "+sha256Hex(e.Data))
		}
		if len(c.Escrow) > 0 {
			in.text("escrow-sha256", sha256Hex(c.Escrow))
		}
	case *ReleaseCertificates:
		for _, s := range c.Serials {
			in.text("serial", s.String())
		}
		for _, id := range c.Untracked {
			in.text("untracked", id.KID+" "+string(id.Serial))
		}
		in.text("comment", c.Comment)
	default:
		return false
	}
	return true
}

func (in *intentLines) accessChange(b Body) bool {
	switch c := b.(type) {
	case *AddToken:
		in.text("principal", c.Principal)
		in.text("token", c.ID)
		in.text("secret-sha256", hex.EncodeToString(c.Hash))
		in.text("label", c.Label)
		in.instant("expires", c.ExpiresAt)
	case *RegisterConsumer:
		in.consumer(&UpdateConsumer{Consumer: c.Consumer})
	case *UpdateConsumer:
		// The leader draws the enrolment secret, which only buys an unsigned token.
		in.consumer(&UpdateConsumer{Consumer: c.Consumer})
		in.flag("enrol", c.Enrolment != nil)
	default:
		return false
	}
	return true
}

func (in *intentLines) nodeChange(b Body) bool {
	switch c := b.(type) {
	case *AddJoinToken:
		in.text("join-token", c.ID)
		in.text("public-key", hex.EncodeToString(c.PublicKey))
		in.text("mac-key", hex.EncodeToString(c.MACKey))
		in.instant("expires", c.ExpiresAt)
		in.text("replaces", string(c.Place.Replaces))
		in.flag("adopts", c.Place.Adopts)
		in.flag("signer", c.Place.Signer)
		in.text("vote", string(c.Place.Vote))
	case *SetNodeRoles:
		in.text("node", string(c.ID))
		in.flag("voter", c.Voter)
		in.flag("signer", c.Signer)
		in.text("vote", string(c.Vote))
	case *SetNodeStatus:
		in.text("node", string(c.ID))
		in.text("status", string(c.Status))
		in.flag("lost", c.Lost)
		in.flag("compromised", c.Compromised)
		in.instant("until", c.Until)
		in.text("comment", c.Reason)
	case *AcknowledgeJournalLoss:
		in.text("node", string(c.Node))
		in.text("comment", c.Comment)
	default:
		return false
	}
	return true
}

func (in *intentLines) revocation(c *Revoke) {
	for _, n := range c.Versions {
		in.text("revoke-version", strconv.FormatUint(n, 10))
	}
	in.text("node", string(c.Node))
	in.flag("keep-shared", c.KeepShared)
	in.text("reason", string(c.Reason))
	in.flag("distrust", c.Distrust)
	in.instant("compromised-since", c.CompromisedSince)
	in.text("comment", c.Comment)
}

func (in *intentLines) optionalSharing(s *Sharing) {
	if s != nil {
		in.sharing(s, nil)
	}
}

func (in *intentLines) instant(name string, at lifecycle.Instant) {
	if at != 0 {
		in.text(name, at.String())
	}
}

// NamedNodes returns the nodes that the caller of a change specifies by name.
func NamedNodes(b Body) []lifecycle.NodeID {
	var ids []lifecycle.NodeID
	switch c := b.(type) {
	case *CreateKey:
		ids = append(ids, c.Node)
		if c.Sharing != nil {
			ids = append(ids, c.Sharing.Nodes...)
		}
	case *CreateIssuer:
		return NamedNodes(&c.Key)
	case *PrepareVersion:
		if c.Sharing != nil {
			ids = append(ids, c.Sharing.Nodes...)
		}
	case *ShareKey:
		ids = append(ids, c.Instance.Node)
	case *DealKey:
		for _, e := range c.Envelopes {
			ids = append(ids, e.Node)
		}
	case *AddJoinToken:
		ids = append(ids, c.Place.Replaces)
	case *SetNodeRoles:
		ids = append(ids, c.ID)
	case *SetNodeStatus:
		ids = append(ids, c.ID)
	case *LiftSeal:
		ids = append(ids, c.Node)
	case *AcknowledgeJournalLoss:
		ids = append(ids, c.Node)
	}
	return slices.DeleteFunc(ids, func(id lifecycle.NodeID) bool { return id == "" })
}

func sha256Hex(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

func checkSignatures(signatures [][]byte) error {
	for _, s := range signatures {
		if err := size("signature", len(s), 1, MaxArmorBytes); err != nil {
			return err
		}
	}
	return count("signatures", len(signatures), MaxNodes)
}
