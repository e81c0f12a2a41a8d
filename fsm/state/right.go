package state

import (
	"bytes"
	"fmt"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// Use says what a signature is for.
type Use uint8

const (
	ForCaller          Use = iota // requested by a caller, with the active version
	ForNode                       // CRLs and OCSP responder certificates, which existing certificates need
	BeforeActive                  // what a version needs before it is active, such as a certificate request; callers need another role
	ForAnybody                    // timestamps, for whoever asks; the instance needs its certificate
	ForTestToken                  // a JWT of a consumer's test identity, with the active version; the caller is that consumer
	ForTestCertificate            // a certificate of a consumer's test identity, with the active version; the node itself asks
	ForOwnCA                      // a root's certificate for a CA of the cluster, also with a version that a rotation has replaced
)

// SigningRequest says who asks for a signature, and with which key pair.
type SigningRequest struct {
	Use     Use
	Node    lifecycle.NodeID
	Key     lifecycle.KeyID
	Version uint64 // 0 = the active one
	KID     string // of the node's instance; "" = any

	Itself    bool // the node itself asks, without a caller
	Principal string
	TokenID   string // the caller's token; "" = another credential
	KeyHash   []byte // of the key pair by which an ACME account asked; nil = it does not matter
	Admission lifecycle.Admission
	Person    lifecycle.PersonID     // who authenticated as Principal with single sign-on
	Renews    *lifecycle.Certificate // its key is the caller's only credential; nil = another credential
}

// SigningRight is the answer to a SigningRequest. Lacks is 0 if the signature is allowed.
// The rows are those that were checked, nil if they do not exist.
type SigningRight struct {
	Lacks    Lack
	Caller   *lifecycle.Principal
	Token    *lifecycle.Token
	IDP      *lifecycle.IDP // whose token the caller showed
	Key      *lifecycle.Key
	Version  *lifecycle.Version
	Node     *lifecycle.Node
	Instance *lifecycle.Instance

	RevokedCA *RevokedCA // set with LacksChain
	Denial    string     // why a person's login or a certificate's key is no longer a credential

	ends          lifecycle.Instant // expiry of the caller's token; 0 = never
	personRevoked bool
	otherRows     bool // the right also depends on rows that are not listed here, or on their absence
}

// Lack is a set of reasons against a signature.
type Lack uint16

const (
	LacksCaller       Lack = 1 << iota // the principal is unknown or revoked
	LacksToken                         // the token is unknown, revoked, expired, unsigned or another principal's, or Denial is set
	LacksRole                          // the caller is no signer of the key, or for a test token has no test identity for it
	LacksPermission                    // the key's policy names other callers
	LacksKey                           // there is no such key
	LacksVersion                       // the key has no such version
	LacksState                         // the version's state does not allow the use
	LacksMembership                    // the node is not a signing member
	LacksUnsealing                     // the node is sealed for the key
	LacksInstance                      // the node has no instance of the version, or may not use it
	LacksAdmission                     // the caller's credential must be checked again
	LacksCertificate                   // the instance has no valid certificate, for a timestamp
	LacksConfirmation                  // the key waits for the confirmation of a recovery
	LacksChain                         // a CA above the certificate or timestamp is revoked, or the certificate's root was withdrawn

	OfCaller = LacksCaller | LacksToken | LacksRole | LacksPermission | LacksAdmission
)

// RightToSign decides whether this state allows a signature. The signing node asks before
// it uses the key and again before it releases the signature. Apply asks when it records a
// signature or a certificate. It reads only hot rows, because fences wait for the release check.
func (v *View) RightToSign(r SigningRequest) SigningRight { return v.tx().rightToSign(&r) }

func (x *tx) rightToSign(r *SigningRequest) SigningRight {
	s := SigningRight{Key: x.Key(r.Key), Node: x.Node(r.Node)}
	lacks := func(what Lack, missing bool) {
		if missing {
			s.Lacks |= what
		}
	}
	if !r.Itself {
		s.Caller = get[lifecycle.Principal](x.hot, TablePrincipals, r.Principal)
		lacks(LacksCaller, s.Caller == nil || s.Caller.RevokedAt != 0)
		if r.TokenID != "" {
			s.Token = get[lifecycle.Token](x.hot, TableTokens, r.TokenID)
			if s.Token != nil {
				s.ends = s.Token.ExpiresAt
			}
			lacks(LacksToken, s.Token == nil || s.Token.Principal != r.Principal || s.Token.RevokedAt != 0 || s.Token.Unsigned || x.ended(s.Token) || !x.accountServes(s.Token, r.Key) ||
				r.KeyHash != nil && !bytes.Equal(r.KeyHash, s.Token.Hash))
		}
		if r.Admission.IDP != "" {
			s.IDP, s.ends = x.IDP(r.Admission.IDP), r.Admission.ExpiresAt
			lacks(LacksToken, x.clock >= r.Admission.ExpiresAt)
		}
		lacks(LacksAdmission, !x.admits(s.Caller, r.Admission))
	}
	s.otherRows = r.Person != "" || r.Renews != nil || r.Use == ForTestToken
	if s.personRevoked = x.PersonRevokedSince(r.Person, r.Admission); s.personRevoked {
		s.Lacks, s.Denial = s.Lacks|LacksToken, fmt.Sprintf("the logins of %s were revoked during the request", r.Person)
	}
	if !r.Itself && r.Use != BeforeActive {
		if r.Use == ForTestToken {
			lacks(LacksRole, !x.getsTestTokens(s.Caller, r.TokenID, s.Key))
		} else {
			lacks(LacksRole, s.Caller == nil || !s.Caller.SignsWith(r.Key))
		}
		lacks(LacksPermission, s.Key != nil && !s.Key.Policy.AllowsCaller(r.Principal))
	}
	lacks(LacksMembership, s.Node == nil || !s.Node.Signs())
	lacks(LacksUnsealing, s.Node != nil && s.Node.SealedFor(r.Key) != nil)
	if s.Key == nil {
		s.Lacks |= LacksKey
		return s
	}
	lacks(LacksPermission, r.Use == ForAnybody && s.Key.Purpose != lifecycle.ForTimestamp)
	lacks(LacksConfirmation, x.Cluster().Recovery.Holds(s.Key))
	number := r.Version
	if number == 0 {
		number = s.Key.Active
	}
	if r.Renews != nil && s.Denial == "" {
		s.Denial = x.renewalDenial(r.Renews, number)
		lacks(LacksToken, s.Denial != "")
	}
	if s.Version = x.Version(r.Key, number); s.Version == nil {
		s.Lacks |= LacksVersion
		return s
	}
	s.Instance = x.Instance(r.Key, number, r.Node)
	if s.Instance != nil && s.Instance.IsRetained() {
		s.otherRows = true // those of the other holders
	}
	version, instance := x.allows(r.Use, s.Version, s.Instance)
	lacks(LacksState, !version)
	lacks(LacksInstance, !instance || r.KID != "" && s.Instance.KID != r.KID)
	lacks(LacksCertificate, r.Use == ForAnybody && s.Instance != nil && !s.Instance.Certified(x.clock))
	if ca := x.chainOf(r, &s); ca != nil && x.Cluster().Format >= command.Format7 {
		s.RevokedCA, s.otherRows = x.enforcedRevocation(ca), true
		if s.RevokedCA == nil && (r.Use == ForCaller || r.Use == ForTestCertificate) && x.Cluster().Format >= command.Format8 {
			s.RevokedCA = x.WithdrawnRoot(ca, x.clock)
		}
		lacks(LacksChain, s.RevokedCA != nil)
	}
	return s
}

// chainOf returns the first CA certificate with which the caller's certificate or timestamp will be
// verified, or nil. A node's own requests have none: CRLs and OCSP must continue below a revoked CA,
// which another parent may certify again.
func (x *tx) chainOf(r *SigningRequest, s *SigningRight) *lifecycle.CACert {
	switch {
	case r.Use == ForAnybody && s.Instance != nil && s.Instance.Certificate != nil:
		return x.caCertByKID(s.Instance.Certificate.IssuerKID)
	case s.Key.Purpose != lifecycle.ForCertificate:
	case r.Use == ForCaller && !r.Itself, r.Use == ForTestCertificate:
		return x.CACert(r.Key, s.Version.Number, r.Node)
	}
	return nil
}

// allows reports whether the states of a version and of its instance allow the use.
func (x *tx) allows(u Use, v *lifecycle.Version, i *lifecycle.Instance) (version, instance bool) {
	switch u {
	case BeforeActive:
		return v.MayIntroduce(), i != nil && i.MayIntroduce(v)
	case ForOwnCA:
		rootSigns := x.Key(v.Key).Active != 0 // suspending or deactivating the active version stops the whole root
		return rootSigns && v.MayCertifyCAs() && !x.DeactivatedByRequest(v), i != nil && i.MayCertifyCAs(v)
	case ForNode:
		early := v.State == lifecycle.PreActivation && x.Cluster().Format < command.Format4
		return v.MayUphold() && !early, i != nil && i.MayUphold(v) && !x.LeavesCRLsToOthers(i, v)
	}
	return v.State.MaySign(), i != nil && i.MaySign(v)
}

// ended reports whether a token has expired. Before format 4, its last millisecond still
// counts for a signature.
func (x *tx) ended(t *lifecycle.Token) bool {
	return t.Ended(x.clock) && (x.clock > t.ExpiresAt || x.Cluster().Format >= command.Format4)
}
