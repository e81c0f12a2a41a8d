package camodel

import (
	"crypto/ecdsa"
	"crypto/x509"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

// A world is a cluster, and what its operator has seen and done. The rules use only this knowledge and
// the cluster's responses, never its rows. All lists are in the order of creation.
type world struct {
	*cluster
	varied     bool // its CAs have different limits and lifetimes
	step       step
	transcript []string
	done       map[string]bool // the operations and variants that succeeded

	issuers []*issuer
	keys    []*caKey
	caCerts []*certificate
	leaves  []*leaf
	known   map[*x509.Certificate]*certificate

	requested [][2]string // issuers, each with one that was asked to certify it

	backup   state.Reader
	backupAt time.Time

	certs      parsed[x509.Certificate]
	lists      parsed[x509.RevocationList]
	signatures signatures
	responses  responses
	leafKey    *ecdsa.PrivateKey
	leafCSR    string

	situations map[fmt.Stringer]string // see isDue

	// These are fetched after each step.
	published  validator // has every root and CRL
	problems   []wire.Problem
	impossible []*failedTask
}

// An issuer is the last response of issuer show, and a verifier that has only the issuer's files.
type issuer struct {
	wire.Issuer
	own      validator
	previous validator // own, one step earlier
	machine  validator // what the machine of its consumer has last reported

	limits        string // as the operator has set them; see describeLimits
	awaitsSigning bool   // they have changed since the last step that gave it a new certificate
	mayBeWider    bool   // a change has replaced or removed one of them
	movedWith     chain  // the last certificates of its keys from outside, if it was moved below an issuer

	certifiers []*caKey // the keys of its parent that have certified it since its last move

	reportedIn int // the step in which its machine last reported
}

func (is *issuer) String() string { return is.Name }

// A caKey is the key pair of a CA, in the cluster or outside.
type caKey struct {
	name    string
	kid     string
	issuer  *issuer // nil while it is outside the cluster
	version uint64
	certs   []*certificate
	current *certificate
	outside *outsideCA // nil if the cluster generated it

	retiredOn []string // the nodes on which it was revoked for a routine reason, and must still sign CRLs

	retired      bool // it was revoked for any reason
	revokedAsKey bool // by key revoke or key replace, and ended by that
	compromised  bool
	suspected    bool // a former parent has reported it as compromised
	ended        bool // it is compromised or distrusted, so nothing below it should verify
	disturbed    bool // it is ended, withdrawn, suspended or lost, so what is below it is no bystander
}

func (k *caKey) String() string { return k.name }

func (k *caKey) end(reason lifecycle.Reason) {
	k.ended = true
	k.disturbed = true
	k.compromised = k.compromised || isCompromise(reason)
}

func isCompromise(r lifecycle.Reason) bool {
	return r == lifecycle.KeyCompromise || r == lifecycle.CACompromise
}

type certificate struct {
	*x509.Certificate
	name       string
	key        *caKey // nil for a leaf
	signer     *caKey
	seenAt     time.Time
	revoked    lifecycle.Reason // as the operator requested
	releasedAt time.Time
	unrecorded bool // it is unstored, or newer than a backup that was restored
}

func (c *certificate) String() string { return c.name }
func (c *certificate) isRoot() bool   { return c.key == c.signer }
func (c *certificate) isCross() bool  { return c.key != nil && !c.isRoot() && c.key.certs[0].isRoot() }

// A chain begins with a certificate and leads upward.
type chain []*certificate

func (ch chain) parsed() (certs []*x509.Certificate) {
	for _, c := range ch {
		certs = append(certs, c.Certificate)
	}
	return certs
}

// direct omits the cross-certificate, which only verifiers of another root need.
func (ch chain) direct() chain {
	if i := slices.IndexFunc(ch, (*certificate).isCross); i >= 0 {
		return ch[:i]
	}
	return ch
}

// toRoot returns the CAs of a delivered chain, and the newest certificate of its root.
func (ch chain) toRoot() chain { return append(slices.Clone(ch[1:]), ch[len(ch)-1].signer.current) }

// condemned reports whether the operator wants verifiers to reject the chain.
func (ch chain) condemned() bool {
	return slices.ContainsFunc(ch, func(c *certificate) bool { return c.revoked != "" || c.signer.ended })
}

// currentChain returns the certificates in use from a key up to and including its root.
func (k *caKey) currentChain() (ch chain) {
	for c := k.current; c != nil && !slices.Contains(ch, c); c = c.signer.current {
		ch = append(ch, c)
	}
	return ch
}

// A leaf is an end-entity certificate.
type leaf struct {
	*certificate
	delivered chain // begins with the leaf
	unstored  bool
	renewed   bool
	isRenewal bool
	watched   bool // its status is requested after every step
}

func (l *leaf) describe() string {
	return fmt.Sprintf("%s (for %v%v%v, chain %v, below %s)", l, l.DNSNames, l.IPAddresses, l.EmailAddresses, l.delivered[1:], l.delivered[len(l.delivered)-1].signer)
}

func newWorld(t *testing.T, seed int, varied bool) *world {
	w := &world{cluster: newCluster(t, seed), varied: varied, done: map[string]bool{}, situations: map[fmt.Stringer]string{}, known: map[*x509.Certificate]*certificate{},
		certs: newParsed(x509.ParseCertificate), lists: newParsed(x509.ParseRevocationList), signatures: signatures{}, responses: responses{}}
	w.leafKey = w.generate("leaf")
	w.leafCSR = requestFor(w.leafKey, "")
	w.setProfiles()
	w.note("state format %d", w.format)
	return w
}

func (w *world) keyByKID(kid string) *caKey {
	if i := slices.IndexFunc(w.keys, func(k *caKey) bool { return k.kid == kid }); i >= 0 {
		return w.keys[i]
	}
	return nil
}

// addCACert records a certificate of a key, unless it is known. findSigners completes it.
func (w *world) addCACert(k *caKey, cert *x509.Certificate) *certificate {
	if w.known[cert] == nil {
		c := &certificate{Certificate: cert, name: fmt.Sprintf("%s#%d", k, len(k.certs)+1), key: k, seenAt: w.clock.Now()}
		w.known[cert] = c
		k.certs = append(k.certs, c)
		w.caCerts = append(w.caCerts, c)
	}
	return w.known[cert]
}

func (w *world) findSigners() {
	for _, c := range w.caCerts {
		if c.signer == nil {
			c.signer = w.signerOf(c.Certificate)
			w.note("    %s is signed by %s, with %s", c, c.signer, describeLimits(termsOf(c.Certificate)))
			w.checkRepeats(c)
			w.checkRootVersion(c)
		}
	}
}

func (w *world) signerOf(cert *x509.Certificate) *caKey {
	for _, ca := range slices.Backward(w.caCerts) {
		if w.signatures.issued(ca.Certificate, cert) {
			return ca.key
		}
	}
	broken("known-signer", "no known CA has signed %q", cert.Subject)
	return nil
}

// showIssuers learns the keys and certificates that the cluster has created.
func (w *world) showIssuers() {
	for _, is := range w.issuers {
		is.Issuer = must(call[wire.Issuer](w.leader(), wire.Path(wire.PathIssuer, is.Name), nil))
		w.addRequest(is, is.Parent)
		for _, i := range is.Instances {
			if i.KID == "" {
				continue
			}
			k := w.keyByKID(i.KID)
			if k == nil {
				k = &caKey{name: fmt.Sprintf("%s/%d", is, i.Version), kid: i.KID}
				if is.Custody == lifecycle.Distributed {
					k.name += "@" + i.Node
				}
				for slices.ContainsFunc(w.keys, func(other *caKey) bool { return other.name == k.name }) {
					k.name += "'" // of a restored node
				}
				w.keys = append(w.keys, k)
			}
			k.issuer, k.version = is, i.Version
			if k.suspected && (i.State == lifecycle.Compromised.String() || i.Condition == lifecycle.InstanceBad) {
				k.ended = true
			}
			for _, cert := range w.certs.fromPEM(i.PEM) {
				k.current = w.addCACert(k, cert)
			}
		}
		for _, cross := range is.CrossCertificates {
			w.addRequest(is, cross.By)
			for _, cert := range w.certs.fromPEM(cross.PEM) {
				w.addCACert(w.keysOf(is, cross.Version)[0], cert)
			}
		}
	}
	w.findSigners()
}

func (w *world) addRequest(is *issuer, by string) {
	if pair := [2]string{is.Name, by}; by != "" && !slices.Contains(w.requested, pair) {
		w.requested = append(w.requested, pair)
	}
}

// keysOf returns the keys of a version, or of all versions if it is 0.
func (w *world) keysOf(is *issuer, version uint64) []*caKey {
	return filter(w.keys, func(k *caKey) bool { return k.issuer == is && (version == 0 || k.version == version) })
}

// fetch downloads what verifiers load. They got the offline roots from their owners.
func (w *world) fetch() {
	empty := validator{signatures: w.signatures, responses: w.responses, now: w.clock.Now()}
	w.published = empty
	w.published.roots = w.certs.fromPEM(string(w.download(wire.PathRoots)))
	var fromOwners []*x509.RevocationList
	for _, k := range w.keys {
		if k.issuer == nil && k.outside.publishesCRL() {
			fromOwners = append(fromOwners, k.outside.ownCRL)
		}
		var der []byte
		if k.issuer != nil {
			der = w.download(fmt.Sprintf("/crl/%s/%s.crl", k.issuer, k.kid))
		} else {
			der = w.download(wire.ParentCRLPath(k.current.SubjectKeyId))
			if k.current.isRoot() {
				w.published.roots = append(w.published.roots, k.current.Certificate)
			}
		}
		if der != nil {
			w.published.crls = append(w.published.crls, w.lists.fromDER(der))
		}
	}
	w.published.crls = append(w.published.crls, fromOwners...)
	for _, is := range w.issuers {
		is.previous = is.own
		is.own = empty
		is.own.roots = w.certs.fromPEM(is.RootsPEM)
		is.own.crls = append(w.lists.fromPEM(string(w.download("/crl/"+is.Name+".pem"))), fromOwners...)
	}
}

// addLeaf records an issued certificate. The first one with each chain is watched.
func (w *world) addLeaf(issued wire.IssuedCertificate) *leaf {
	cert := w.certs.fromPEM(issued.PEM)[0]
	c := &certificate{Certificate: cert, signer: w.signerOf(cert), seenAt: w.clock.Now(), unrecorded: issued.Unstored}
	c.name = fmt.Sprintf("%s-%d-of-%s", issued.Profile, w.step.id, c.signer)
	w.known[cert] = c
	l := &leaf{certificate: c, delivered: chain{c}, unstored: issued.Unstored}
	for _, ca := range w.certs.fromPEM(issued.ChainPEM) {
		if w.known[ca] == nil {
			broken("known-chain", "%s came with a certificate of %q that issuer show has never listed", l, ca.Subject)
		}
		l.delivered = append(l.delivered, w.known[ca])
	}
	l.watched = !slices.ContainsFunc(w.leaves, func(other *leaf) bool {
		if !other.watched || other.revoked != "" || !w.published.current(other.Certificate) {
			return false
		}
		return other.signer == l.signer && other.unrecorded == l.unrecorded && slices.Equal(other.delivered[1:], l.delivered[1:])
	})
	w.leaves = append(w.leaves, l)
	w.checkIssuedDates(l, issued)
	return l
}

func (w *world) note(format string, args ...any) {
	w.transcript = append(w.transcript, fmt.Sprintf(format, args...))
}

func filter[T any](all []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(all), func(x T) bool { return !keep(x) })
}
