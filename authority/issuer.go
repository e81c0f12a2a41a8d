package authority

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/health"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/authority/internal/calimits"
	"github.com/chancery-project/chancery/authority/internal/limitchange"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/permission"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/fsm/userinput"
)

// IssuerSpec describes a new issuer.
type IssuerSpec struct {
	Key    KeySpec // Purpose is ignored: it is always certificate
	Kind   string  // "root", "issuing" or "external"
	Parent string  // issuing only
	Terms  *lifecycle.IssuerTerms

	// An existing CA, whose key and chain are in Key.Sharing, requires one of these.
	CRL   *lifecycle.ImportedCRL
	NoCRL bool
}

// CreateIssuer makes an issuer and its key. The nodes then make its CA certificates. Those
// of an external issuer are imported.
func (s *Service) CreateIssuer(ctx context.Context, req Request, spec IssuerSpec) (Result, error) {
	if err := lifecycle.CheckName("issuer", spec.Key.Name); err != nil {
		return Result{}, Refuse(state.Invalid, "", "%v", err)
	}
	var warnings []string
	var created *command.CreateIssuer
	r, err := s.changeIssuer(ctx, req, spec.Key.Name, func(v *state.View) (command.Body, []command.RowRef, error) {
		if old := v.Key(lifecycle.KeyID(spec.Key.Name)); old != nil {
			return nil, nil, nameTakenError(v, old)
		}
		existing, err := spec.existingCA(s.Now())
		if err != nil {
			return nil, nil, err
		}
		c, obstacle, err := s.planIssuer(ctx, v, req, spec, existing)
		if err != nil {
			return nil, nil, err
		}
		created = c
		if err := s.checkCertifiable(v, req.Caller, c); err != nil {
			return nil, nil, err
		}
		if err := s.checkHoldersAvailable(ctx, v, &c.Key); err != nil {
			return nil, nil, err
		}
		warnings, err = s.checkKeyStores(v, &c.Key)
		if existing != nil {
			warnings = slices.Concat(warnings, existing.Warnings, pinWarnings(v, c.Key.Name, existing.Cert))
		}
		risk := singleNodeRisk(v, c)
		if risk == nil {
			risk = redundancyRisk(v, &c.Key)
		}
		warnings = slices.Concat(unsharedWarnings(&c.Key, obstacle), warnings, risk)
		return c, []command.RowRef{{Table: string(state.TableKeys), Key: spec.Key.Name}}, err
	}, func(review limitchange.Review) []string { return review.Create(created) })
	r.Warnings = append(warnings, r.Warnings...)
	return r, err
}

// singleNodeRisk warns about a new root whose key cannot outlive one node.
func singleNodeRisk(v *state.View, c *command.CreateIssuer) []string {
	sharing := c.Key.Sharing
	if c.Of != lifecycle.RootIssuer || len(c.Key.Instances) != 1 || sharing != nil && (sharing.EscrowKey != nil || sharing.Provenance.External()) {
		return nil
	}
	node := v.Node(c.Key.Instances[0].Node)
	if node.Driver == hsm.DriverAWSKMS { // which retains the key when the node is lost
		return []string{fmt.Sprintf("only node %s can sign with root %s. If that node is lost, verifiers that check CRLs reject every certificate below the root within %s. "+
			"The key remains in AWS KMS, so a replacement node can use it: chancery node token --adopt %[1]s (see docs/operations/aws-kms.md#root-cas)", node.Name, c.Key.Name, c.Terms.CRLValid)}
	}
	return []string{fmt.Sprintf("the key of root %s exists only on node %s. If that node is lost, verifiers that check CRLs reject every certificate below the root within %s. "+
		"For production, keep the root offline: docs/guides/pki.md", c.Key.Name, node.Name, c.Terms.CRLValid)}
}

// planIssuer plans a new issuer. obstacle is that of defaultCustody.
func (s *Service) planIssuer(ctx context.Context, v *state.View, req Request, spec IssuerSpec, existing *pki.ExistingCA) (c *command.CreateIssuer, obstacle string, err error) {
	c = &command.CreateIssuer{Of: lifecycle.IssuerKind(spec.Kind), Parent: lifecycle.KeyID(spec.Parent)}
	if existing != nil {
		c.Of = cmp.Or(c.Of, existing.Kind())
	}
	isRoot := c.Of == lifecycle.RootIssuer
	if !isRoot && spec.Key.Custody == string(lifecycle.Singleton) {
		return nil, "", Refuse(state.Invalid, "choose shared or distributed", "only a root can have singleton custody")
	}
	key, obstacle, err := s.planKeyFor(ctx, v, req, newKey{KeySpec: spec.Key, purpose: lifecycle.ForCertificate, isRoot: isRoot})
	if err != nil {
		return nil, "", err
	}
	if key.Alg == lifecycle.EdDSA {
		return nil, "", Refuse(state.Invalid, "choose ES256 or ES384", "an issuer cannot sign with EdDSA: it signs whole messages, and key stores take none as long as a CRL grows")
	}
	c.Key, c.Terms = *key, spec.DefaultTerms(s.Now())
	if spec.Terms != nil {
		c.Terms = *spec.Terms
	}
	if err := pki.CheckTerms(&c.Terms); err != nil {
		return nil, "", Refuse(state.Invalid, "", "%v", err)
	}
	if existing != nil {
		err = planImport(v, c, existing, spec.CRL)
	} else if isRoot {
		err = checkRootSubject(v, c)
	}
	return c, obstacle, err
}

// checkRootSubject refuses a new root whose certificate Apply would reject for its subject.
func checkRootSubject(v *state.View, c *command.CreateIssuer) error {
	subject, err := pki.MarshalCASubject(&c.Terms)
	if err != nil {
		return Refuse(state.Invalid, "", "encode the subject: %v", err)
	}
	for _, ca := range v.CACerts("") {
		if ca.Issuer != c.Key.Name && bytes.Equal(subjectOf(ca), subject) && v.ReservesSubject(ca.Issuer, c.Key.Name) {
			return Refuse(state.AlreadyExists, "choose another --cn", "issuer %s has a CA certificate with the same subject: verifiers would confuse their CRLs", ca.Issuer)
		}
	}
	return nil
}

func subjectOf(ca *lifecycle.CACert) []byte {
	facts, _ := lifecycle.ReadCertificate(ca.DER) // Apply has parsed it
	return facts.Subject
}

// SetIssuer changes an issuer's limits, and the settings of its next CA certificates, CRLs and OCSP responses.
func (s *Service) SetIssuer(ctx context.Context, req Request, name string, terms lifecycle.IssuerTerms) (Result, error) {
	return s.changeIssuer(ctx, req, name, func(v *state.View) (command.Body, []command.RowRef, error) {
		if err := pki.CheckTerms(&terms); err != nil {
			return nil, nil, Refuse(state.Invalid, "", "%v", err)
		}
		if err := checkACME(v, lifecycle.KeyID(name), &terms); err != nil {
			return nil, nil, err
		}
		return &command.SetIssuer{Issuer: lifecycle.KeyID(name), Terms: terms}, nil, nil
	}, func(review limitchange.Review) []string { return review.Set(ctx, lifecycle.KeyID(name), &terms) })
}

// ImportCACert imports the CA certificate of an instance of an external issuer, and those
// above it if they are given. They may be in any order. It also takes a re-signed certificate of an
// imported root. The warnings name harmless
// differences from the certificate request.
func (s *Service) ImportCACert(ctx context.Context, req Request, name string, ders [][]byte) (Result, error) {
	var warnings []string
	var replaced *calimits.Import
	r, err := s.changeIssuer(ctx, req, name, func(v *state.View) (command.Body, []command.RowRef, error) {
		is, err := FindIssuer(v, name)
		if err != nil {
			return nil, nil, err
		}
		if is.Kind == lifecycle.RootIssuer && is.Imported != nil {
			return planResignedRoot(v, is, ders, s.Now())
		}
		if is.Kind != lifecycle.ExternalIssuer {
			return nil, nil, Refuse(state.Invalid, "", "the CA certificates of %s are made here: it is of kind %s", name, is.Kind)
		}
		i, der, others, err := matchInstance(v, is.Name, ders)
		if err != nil {
			return nil, nil, err
		}
		var cert *x509.Certificate
		cert, warnings, err = pki.CheckImported(der, pki.NewCAOrder(is, i, v.CACert(is.Name, i.Version, i.Node), lifecycle.Serial{}, s.Now()))
		if err != nil {
			return nil, nil, Refuse(state.Invalid, csrHint(v, is.Name, i), "%v", err)
		}
		if err := checkReplaces(v, is, i, cert); err != nil {
			return nil, nil, err
		}
		body := &command.BindCACert{Issuer: is.Name, Version: i.Version, Node: i.Node, DER: der, Subject: cert.Subject.CommonName}
		above, err := pki.Above(cert, others, s.Now())
		if err != nil {
			return nil, nil, Refuse(state.Invalid, "chancery issuer import "+name+" takes the CA certificate alone, too", "%v", err)
		}
		for _, c := range above {
			body.Above = append(body.Above, c.Raw)
		}
		if n := len(above); n > 0 && !pki.SelfIssued(above[n-1]) {
			warnings = append(warnings, fmt.Sprintf("the root is not among the certificates: they end below %s", above[n-1].Issuer))
		}
		warnings = slices.Concat(warnings, pinWarnings(v, is.Name, cert), pki.PolicyWarnings(append([]*x509.Certificate{cert}, above...)...))
		if replaced, err = replacedChain(v, i.KID, append([]*x509.Certificate{cert}, above...)); err != nil {
			return nil, nil, err
		}
		parent, err := signingCA(v, cert)
		if len(above) == 0 && parent != nil && parent.KID != i.KID && v.Issuer(parent.Issuer).IsImported(parent.Version) {
			body.Above = [][]byte{parent.DER} // Apply links the two by it
		}
		return body, []command.RowRef{state.RefIssuer(is)}, err
	}, func(review limitchange.Review) []string { return review.Import(ctx, replaced) })
	r.Warnings = append(warnings, r.Warnings...)
	return r, err
}

// checkReplaces rejects a CA certificate that neither expires later than the instance's current one,
// nor changes its limits. Apply cannot compare them, because it parses no extensions.
func checkReplaces(v *state.View, is *lifecycle.Issuer, i *lifecycle.Instance, cert *x509.Certificate) error {
	old := v.CACert(is.Name, i.Version, i.Node)
	if old == nil || v.RevokedInChain(old) != nil || v.WithdrawnRoot(old, v.Clock()) != nil {
		return nil
	}
	current, err := pki.ParseCA(old.DER)
	if err != nil {
		return err
	}
	if cert.Equal(current) || cert.NotAfter.After(current.NotAfter) {
		return nil
	}
	scope := pki.ScopeOf(current)
	if len(scope.Changes(pki.ScopeOfTerms(&is.IssuerTerms))) == 0 || len(scope.Changes(pki.ScopeOf(cert))) == 0 {
		return Refuse(state.Invalid, "", "it has a CA certificate until %s, and this one ends at %s", old.NotAfter, lifecycle.Instant(cert.NotAfter.UnixMilli()))
	}
	return nil
}

// csrHint says how to get a CA certificate that fits.
func csrHint(v *state.View, issuer lifecycle.KeyID, i *lifecycle.Instance) string {
	node := "NODE"
	if n := v.Node(i.Node); n != nil {
		node = n.Name
	}
	return fmt.Sprintf("have the request of chancery issuer csr %s --node %s signed with the extensions it asks for (openssl x509 -req -copy_extensions copyall); or change what is asked for: chancery issuer set %s", issuer, node, issuer)
}

// matchInstance finds the certificate for a public key of the issuer, and the instance with
// that key.
func matchInstance(v *state.View, issuer lifecycle.KeyID, ders [][]byte) (found *lifecycle.Instance, der []byte, others []*x509.Certificate, err error) {
	for _, d := range ders {
		cert, err := userinput.ParseCertificate(d)
		if err != nil {
			return nil, nil, nil, Refuse(state.Invalid, "openssl x509 -in FILE -noout -text", "read a certificate: %v", err)
		}
		i := instanceByKey(v, issuer, cert.RawSubjectPublicKeyInfo)
		switch {
		case i == nil:
			others = append(others, cert)
		case found != nil:
			return nil, nil, nil, Refuse(state.Invalid, "import one after the other", "two of the certificates are for public keys of issuer %s", issuer)
		default:
			found, der = i, d
		}
	}
	if found == nil {
		return nil, nil, nil, Refuse(state.InstanceNotFound, "chancery issuer csr "+string(issuer), "the certificate is for no public key of issuer %s", issuer)
	}
	return found, der, others, nil
}

func instanceByKey(v *state.View, issuer lifecycle.KeyID, spki []byte) *lifecycle.Instance {
	for _, ver := range v.Versions(issuer) {
		for _, i := range v.PublicKeys(ver) {
			if bytes.Equal(i.SPKI, spki) {
				return i
			}
		}
	}
	return nil
}

// SetProfile adds or replaces a certificate profile.
func (s *Service) SetProfile(ctx context.Context, req Request, name string, terms lifecycle.ProfileTerms) (Result, error) {
	var warnings []string
	omitsPurposes := len(terms.ExtendedUsage) == 0
	r, err := s.change(ctx, req, permission.ProfileEdit, "", func(v *state.View) (command.Body, []command.RowRef, error) {
		current := currentProfileTerms(v, name)
		if current != nil {
			if err := req.checkMayReplace("profile "+name, *current); err != nil {
				return nil, nil, err
			}
		}
		pki.Complete(name, &terms)
		if err := pki.CheckProfile(&terms); err != nil {
			return nil, nil, Refuse(state.Invalid, "", "%v", err)
		}
		if terms.CA != nil && pki.Builtin(name) != nil {
			return nil, nil, Refuse(state.Invalid, "choose another name", "built-in profile %s cannot be replaced by one with a ca table", name)
		}
		c := compose.SetProfile(name, terms)
		if current != nil && compose.AllowsAnyPurpose(current) && omitsPurposes && len(c.Terms.ExtendedUsage) > 0 {
			warnings = []string{"extended_usage is omitted, so profile " + name + " no longer allows any purpose, only " + strings.Join(c.Terms.ExtendedUsage, " and ")}
		}
		// A proposal is logged before the command's handler sees it.
		if err := v.CheckProfileFormat(name, &c.Terms).Err(); err != nil {
			return nil, nil, err
		}
		return c, nil, nil
	})
	r.Warnings = slices.Concat(r.Warnings, warnings, pki.ProfileWarnings(&terms))
	if text := health.DelegationWarning(name, &terms); text != "" {
		r.Warnings = append(r.Warnings, text+`: add extended_usage = ["serverAuth", "clientAuth"], or the purposes that it needs`)
	}
	return r, err
}

// currentProfileTerms returns the settings of the stored or built-in profile, or nil if there is none.
func currentProfileTerms(v *state.View, name string) *lifecycle.ProfileTerms {
	if stored := v.Profile(name); stored != nil {
		return &stored.ProfileTerms
	}
	if builtin := pki.Builtin(name); builtin != nil {
		return &builtin.Terms
	}
	return nil
}

// DropProfile removes a profile. If a built-in one has the same name, it applies again.
func (s *Service) DropProfile(ctx context.Context, req Request, name string) (Result, error) {
	return s.change(ctx, req, permission.ProfileEdit, "", func(*state.View) (command.Body, []command.RowRef, error) {
		return &command.DropProfile{Name: name}, nil, nil
	})
}

// checkName requires that a newer CA certificate has the same subject as the former one. It
// is for clusters with an older format, where Apply does not check this.
func checkName(v *state.View, c *command.BindCACert) error {
	if facts, err := lifecycle.ReadCertificate(c.DER); err != nil || !state.KeepsName(v.CACert(c.Issuer, c.Version, c.Node), &facts) {
		return Refuse(state.Invalid, "chancery key rotate "+string(c.Issuer), "a newer CA certificate of a key has the subject of the one before: a new name comes with a new version")
	}
	return nil
}

// checkSharedRootIsDue refuses to replace the certificate of a shared root before it is due. Two holders
// can sign it at the same time, and verifiers may already have the certificate that was stored first.
func checkSharedRootIsDue(v *state.View, c *command.BindCACert, now lifecycle.Instant) error {
	have := v.CACert(c.Issuer, c.Version, c.Node)
	if have == nil || !have.Shared() || bytes.Equal(have.DER, c.DER) {
		return nil
	}
	is := v.Issuer(c.Issuer)
	if is.Kind != lifecycle.RootIssuer || now > calimits.RenewalAt(is, have) || calimits.RootTooShort(is, have) {
		return nil
	}
	return Refuse(state.AlreadyExists, "", "root %s already has a certificate, which is not due for renewal", c.Issuer)
}

// checkSignedBy verifies the signature of a CA certificate that a node sends. The state
// machine does not verify signatures.
func checkSignedBy(v *state.View, c *command.BindCACert, node lifecycle.NodeID) error {
	is, err := FindIssuer(v, string(c.Issuer))
	if err != nil {
		return err
	}
	cert, err := userinput.ParseCertificate(c.DER)
	if err != nil {
		return Refuse(state.Invalid, "", "the CA certificate cannot be read: %v", err)
	}
	switch is.Kind {
	case lifecycle.RootIssuer:
		if is.IsImported(c.Version) {
			return &Denied{"only an admin can replace the certificate of an imported root"}
		}
		if c.Node != node || v.Node(node).Distrusted() || cert.CheckSignatureFrom(cert) != nil {
			return &Denied{"a root's certificate is signed by its own instance, on its own node"}
		}
	case lifecycle.IssuingIssuer:
		for _, parent := range v.CACerts(is.Parent) {
			if v.InstanceByKID(parent.KID, node) == nil {
				continue
			}
			if above, err := userinput.ParseCertificate(parent.DER); err == nil && cert.CheckSignatureFrom(above) == nil {
				return nil
			}
		}
		return &Denied{fmt.Sprintf("node %s has no CA certificate of %s that signed this one", node.Short(), is.Parent)}
	default:
		return &Denied{"the CA certificates of an external issuer are imported by an admin"}
	}
	return nil
}
