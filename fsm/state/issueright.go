package state

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// checkNotRequested refuses a second certificate for one request, unless the first was
// never given out.
func (x *tx) checkNotRequested(it *command.IssueItem) Outcome {
	if it.RequestID == "" {
		return Outcome{}
	}
	at, err := command.RequestTime(it.RequestID)
	switch {
	case err != nil:
		return refuse(Invalid, it.RequestID, "%v", err)
	case at < x.clock.Add(-OperationsKept), at > x.clock.Add(maxRequestAhead):
		return refuse(StaleRequestID, it.RequestID, "the request id is of %s and it is %s: use a new one", at, x.clock)
	}
	b := x.coldGet(TableCertRequests, requestKey(it.Requester, it.RequestID))
	if b == nil {
		return Outcome{}
	}
	serial, digest := parseRequest(b)
	if !bytes.Equal(digest, it.RequestDigest) {
		return refuse(RequestIDReused, it.RequestID, "this request id was used for another certificate: use a new one")
	}
	if c := x.certificate(serial); c != nil && c.Revocation != nil && c.Revocation.Unrecorded {
		return Outcome{}
	}
	return refuse(AlreadyExists, it.RequestID, "the request has the certificate %s", serial)
}

func parseRequest(b []byte) (serial lifecycle.Serial, digest []byte) {
	if len(b) < len(serial) {
		return serial, nil
	}
	return lifecycle.Serial(b[:len(serial)]), b[len(serial):]
}

// checkProfile checks a certificate against its profile and the cluster's settings.
func (x *tx) checkProfile(is *lifecycle.Issuer, it *command.IssueItem) Outcome {
	if it.Test != lifecycle.NotForTests {
		return x.checkTestItem(it)
	}
	if x.isNodeTLS(it.Profile, it.Requester) {
		return x.checkNodeTLS(it)
	}
	if o := x.checkProfileCurrent(is, it); !o.OK() {
		return o
	}
	if o := x.checkContent(is, it); !o.OK() {
		return o
	}
	return x.checkReservedNames(it)
}

// checkProfileCurrent checks that the node used the current version of the profile. The
// state does not have built-in profiles and remembers their hashes.
func (x *tx) checkProfileCurrent(is *lifecycle.Issuer, it *command.IssueItem) Outcome {
	name := it.Serial.String()
	if p := x.Profile(it.Profile); p != nil && !bytes.Equal(p.Hash, it.ProfileHash) {
		return refuse(Conflict, name, "the profile %s was changed since the certificate was made", it.Profile)
	}
	ours := ownCertificate(it.Profile, it.Instance)
	switch {
	case ours != strings.HasPrefix(it.Requester, nodeActor):
		return refuse(Denied, name, "%s may not have a certificate of the profile %s", it.Requester, it.Profile)
	case it.Profile == lifecycle.ProfileCA && is.PathLen == 0:
		return refuse(Invalid, name, "the path length of %s is 0: no CA certificate may follow", is.Name)
	}
	return Outcome{}
}

// nodeActor is the prefix of the requester if a node asks for one of the cluster's own
// certificates.
const nodeActor = "node:"

// checkWithinCA checks that the certificate does not outlive its CA certificate.
func (x *tx) checkWithinCA(is *lifecycle.Issuer, it *command.IssueItem) Outcome {
	name := it.Serial.String()
	holder := x.holder(it.KID)
	if holder == nil || holder.Key != is.Name || holder.Version != it.Version {
		return refuse(InstanceNotHere, name, "no instance of %s has the kid %s", subject(is.Name, it.Version), it.KID)
	}
	ca := x.CACert(holder.Key, holder.Version, holder.Node)
	switch {
	case ca == nil:
		return refuse(NoCACertificate, name, "the instance has no CA certificate yet")
	case it.NotAfter > x.issuesUntil(ca, it.Profile):
		return refuse(OutlivesCA, name, "it would end at %s, after its CA certificate at %s", it.NotAfter, ca.NotAfter)
	case it.NotBefore < ca.NotBefore:
		return refuse(OutlivesCA, name, "it would begin at %s, before its CA certificate at %s", it.NotBefore, ca.NotBefore)
	case it.NotAfter <= x.clock:
		return refuse(CertificateExpired, name, "it would have ended at %s already", it.NotAfter)
	}
	return x.checkScopedCompromise(it)
}

// issuesUntil returns when a CA key's certificates of a profile must expire at the latest.
func (x *tx) issuesUntil(ca *lifecycle.CACert, profile string) lifecycle.Instant {
	if profile == lifecycle.ProfileOCSP {
		return x.RevocationDataUntil(ca)
	}
	return ca.NotAfter
}

// checkKeyOwner refuses a public key that is compromised or was certified for another
// requester, because then two parties may have the private key.
func (x *tx) checkKeyOwner(it *command.IssueItem) Outcome {
	format4, own := x.Cluster().Format >= command.Format4, ownCertificate(it.Profile, it.Instance) || x.isNodeTLS(it.Profile, it.Requester)
	owner, known := x.owners[string(it.SPKIHash)] // an earlier certificate of this entry has passed the checks
	var serials []lifecycle.Serial
	switch {
	case known:
	case format4:
		var mark []byte
		mark, serials = keyRows(x.cold, it.SPKIHash, fewCerts)
		if o := x.checkNotCompromised(it.Serial.String(), it.SPKIHash, mark, serials); !o.OK() {
			return o
		}
	case !own:
		_, serials = keyRows(x.cold, it.SPKIHash, 0)
	}
	if own || it.SSH() { // OpenSSH's requests prove nothing about who has the private key
		return Outcome{}
	}
	if !known {
		owner = x.keyOwner(it.SPKIHash, serials)
	}
	// A renewal proves possession of the key, so a person may take over from before single sign-on.
	adopts := it.Replaces != nil && owner == lifecycle.Owner{Principal: it.Requester}
	if owner.Principal != "" && !owner.Same(it.Owner()) && !adopts {
		return refuse(KeyReused, it.Serial.String(), "the public key was certified for somebody else: make a new key pair")
	}
	return Outcome{}
}

// keyOwner returns the requester of the certificates for a public key, or zero if there is none.
// All of them have the same principal.
func (x *tx) keyOwner(spkiHash []byte, serials []lifecycle.Serial) (owner lifecycle.Owner) {
	var first *lifecycle.Serial
	if len(serials) > 0 {
		first = &serials[0]
	}
	if held, ok := x.heldKeys[string(spkiHash)]; ok && (first == nil || bytes.Compare(held.serial[:], first[:]) < 0) {
		return held.requester
	}
	if first == nil {
		return lifecycle.Owner{}
	}
	c := x.certificate(*first)
	if c == nil {
		panic(&Corruption{Index: x.index, Err: fmt.Errorf("the index of public keys names certificate %s, which is not there", *first)})
	}
	return c.Owner()
}

// checkIssueRight checks the right to issue a certificate, except for its names: node,
// instance, CA certificate and requester, at this entry.
func (x *tx) checkIssueRight(node *lifecycle.Node, version uint64, c *lifecycle.Certificate) Outcome {
	name := c.Serial.String()
	if node == nil {
		return refuse(NodeNotFound, name, "no node has this id")
	}
	ours := strings.HasPrefix(c.Requester, nodeActor) // checkProfile allows it only the cluster's own profiles
	r := SigningRequest{Node: node.ID, Key: c.Issuer, Version: version, KID: c.IssuerKID, Itself: ours, Principal: c.Requester, TokenID: c.TokenID,
		Admission: c.Admission, Person: c.Person}
	renewal := c.ByReplaced && (c.SSH() || !ours)
	if renewal {
		r.Itself, r.Renews = false, x.certificate(*c.Replaces)
	}
	if c.Profile == lifecycle.ProfileOCSP {
		r.Use = ForNode
	}
	if ours && c.Profile == lifecycle.ProfileCA && x.KeepsCAsAfterRotation(c.Issuer) {
		r.Use = ForOwnCA
	}
	if c.Test {
		if o := x.checkTestIdentity(c); !o.OK() {
			return o
		}
		r.Use, r.Itself = ForTestCertificate, true
	}
	right := x.rightToSign(&r)
	if o := x.refuseUse(&r, &right); !o.OK() {
		return o
	}
	if right.personRevoked { // format 6 reports it before a defect of the CA
		return refuse(Denied, c.Requester, "%s", right.Denial)
	}
	if !c.SSH() {
		if o := x.checkX509Right(node, version, c); !o.OK() {
			return o
		}
	}
	if renewal {
		return x.checkRenewal(c, r.Renews, &right)
	}
	if o := refuseCaller(&r, &right); !o.OK() {
		return o
	}
	return x.checkPredecessorValid(c)
}

// checkPredecessorValid keeps a renewal with a credential from escaping a concurrent revocation. An ACME order
// is exempt, because replacing a revoked certificate is what its client is told to do.
func (x *tx) checkPredecessorValid(c *lifecycle.Certificate) Outcome {
	if c.Replaces == nil || x.Cluster().Format < command.Format10 {
		return Outcome{}
	}
	if t := get[lifecycle.Token](x.hot, TableTokens, c.TokenID); t != nil && t.Account != nil {
		return Outcome{}
	}
	if old := x.certificate(*c.Replaces); old != nil && old.Revocation != nil {
		return refuse(CertificateRevoked, old.Serial.String(), "the certificate was revoked at %s (%s), so it cannot be renewed", old.Revocation.At, old.Revocation.Reason)
	}
	return Outcome{}
}

// checkX509Right checks the node's own CA certificate, and the kinds of certificates that are not for
// every signer.
func (x *tx) checkX509Right(node *lifecycle.Node, version uint64, c *lifecycle.Certificate) Outcome {
	name := c.Serial.String()
	// OCSP must continue while another certificate of the CA is valid.
	survivesRevocation := c.Profile == lifecycle.ProfileOCSP && x.Cluster().Format >= command.Format8
	switch ca := x.CACert(c.Issuer, version, node.ID); {
	case ca == nil || ca.KID != c.IssuerKID:
		return refuse(NoCACertificate, name, "the instance of node %s has no CA certificate", node.Name)
	case ca.Revocation != nil && (!survivesRevocation || x.CACompromise(ca) != nil):
		return refuse(NoCACertificate, name, "the CA certificate of node %s is on the CRL since %s (%s)", node.Name, ca.Revocation.At, ca.Revocation.Reason)
	case x.clock > x.issuesUntil(ca, c.Profile):
		return refuse(NoCACertificate, name, "the CA certificate of node %s ended at %s", node.Name, ca.NotAfter)
	case c.Profile != lifecycle.ProfileOCSP && x.Cluster().Format >= command.Format7 && x.enforcedRevocation(ca) != nil: // rightToSign covers only callers
		return refuse(NoCACertificate, name, "a CA in the chain of node %s was revoked or put on hold", node.Name)
	}
	if o := x.checkForInstance(name, c); !o.OK() {
		return o
	}
	if o := x.checkNodeTLSKey(c); !o.OK() {
		return o
	}
	if c.CA {
		return x.checkSubordinateRight(c)
	}
	return Outcome{}
}

// checkRenewal checks that old, the certificate to renew, is valid, and that its requester has not
// lost the right. old may be nil.
func (x *tx) checkRenewal(c, old *lifecycle.Certificate, right *SigningRight) Outcome {
	if old == nil || old.State != lifecycle.CertIssued || x.clock > old.NotAfter || old.Requester != c.Requester {
		return refuse(Denied, c.Requester, "the certificate %s, which asks to be renewed, is none of %s that is valid", *c.Replaces, c.Requester)
	}
	if (old.SSH() || c.SSH()) && x.Cluster().Format >= command.Format6 {
		if o := x.checkSSHRenewal(old, c); !o.OK() {
			return o
		}
	}
	switch {
	case right.Lacks&LacksCaller != 0 && right.Caller != nil:
		return refuse(Denied, c.Requester, "the principal was revoked")
	case right.Lacks&LacksPermission != 0:
		return refuse(Denied, c.Requester, "the policy of %s does not name the principal among its callers", c.Issuer)
	case right.Lacks&LacksRole != 0 && x.Cluster().Format >= command.Format5:
		return refuse(Denied, c.Requester, "renewal requires the signer role: chancery principal grant %s --role signer:%s", c.Requester, c.Issuer)
	case right.Denial != "":
		return refuse(Denied, c.Requester, "%s", right.Denial)
	}
	if why := whyFirstKeyCompromised(x.cold, old); why != "" && x.Cluster().Format >= command.Format6 {
		return refuse(Denied, c.Requester, "%s", needsCredentials(old, why))
	}
	return Outcome{}
}
