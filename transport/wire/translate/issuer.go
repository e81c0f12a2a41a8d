package translate

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"unicode"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/userinput"
	"github.com/chancery-project/chancery/transport/wire"
)

func init() {
	register(wire.PathIssuers, (*builder).createIssuer)
	register(wire.PathIssuerTerms, (*builder).setIssuer)
	register(wire.PathImportCACert, (*builder).importCACert)
	register(wire.PathCrossSign, (*builder).crossSign)
	register(wire.PathMoveIssuer, (*builder).moveIssuer)
	register(wire.PathAuthorizeImport, (*builder).authorizeImport)
	register(wire.PathProfile, (*builder).setProfile)
	register(wire.PathDropProfile, (*builder).dropProfile)
	register(wire.PathReleaseCertificates, (*builder).releaseCertificates)
}

// ImportedCRL converts the description of an imported CRL, which may be nil.
func ImportedCRL(w *wire.ImportedCRL) *lifecycle.ImportedCRL {
	if w == nil {
		return nil
	}
	return &lifecycle.ImportedCRL{SHA256: w.SHA256, Number: w.Number, ThisUpdate: w.ThisUpdate.Instant(), Entries: w.Entries}
}

func (b *builder) createIssuer() command.Body {
	in, plan := request[wire.CreateIssuer](b), planned[command.CreateIssuer](b)
	key := &wire.CreateKey{Name: in.Name, Purpose: lifecycle.ForCertificate, Alg: lifecycle.Algorithm(in.Alg), Bits: in.Bits, Custody: in.Custody, Node: in.Node,
		Owner: in.Owner, BusinessReason: in.Reason, Sharing: in.Sharing}
	unshared := lifecycle.Distributed
	if in.Kind == lifecycle.RootIssuer {
		unshared = lifecycle.Singleton
	}
	c := &command.CreateIssuer{Of: in.Kind, Parent: lifecycle.KeyID(in.Parent), Key: *b.newKey(key, &plan.Key, unshared),
		Terms: in.Terms.Over(lifecycle.DefaultIssuerTerms(in.Kind, in.Name))}
	if b.err == nil && in.Sharing != nil && len(in.Sharing.PublicKey) > 0 {
		b.importCA(c, in, plan)
	}
	return c
}

// importCA adds an existing CA. The plan supplies the order of its chain, its link to a parent in
// the cluster, and a path length that may only be shorter than the certificate's.
func (b *builder) importCA(c *command.CreateIssuer, in *wire.CreateIssuer, plan *command.CreateIssuer) {
	chain, ordered := in.Sharing.Chain, plan.Key.Sharing.Chain
	if b.require(plan.Imported != nil && len(chain) > 0 && len(ordered) == len(chain) && bytes.Equal(ordered[0], chain[0]) && containsAll(chain, ordered)); b.err != nil {
		return
	}
	cert, err := userinput.ParseCertificate(chain[0])
	if b.fail(err); err != nil {
		return
	}
	kind := lifecycle.ExternalIssuer
	if bytes.Equal(cert.RawSubject, cert.RawIssuer) {
		kind = lifecycle.RootIssuer
	}
	pathLen := plan.Imported.MaxPathLen
	b.require(cert.MaxPathLen < 0 || pathLen <= cert.MaxPathLen)
	c.Of, c.Key.Sharing.Chain = cmp.Or(in.Kind, kind), ordered
	defaults := compose.ImportedCATerms(cert, kind, in.Name, pathLen)
	subject := defaults.CommonName
	if name := cert.Subject.CommonName; name != "" && lifecycle.Printable(name) {
		subject = name
	}
	c.Terms = in.Terms.Over(defaults)
	c.Terms.PathLen = min(c.Terms.PathLen, pathLen)
	c.Imported = &lifecycle.ImportedCA{Subject: subject, MaxPathLen: pathLen, ParentKID: plan.Imported.ParentKID, CRL: ImportedCRL(in.CRL)}
}

func containsAll(list, wanted [][]byte) bool {
	return !slices.ContainsFunc(wanted, func(w []byte) bool {
		return !slices.ContainsFunc(list, func(have []byte) bool { return bytes.Equal(have, w) })
	})
}

func (b *builder) setIssuer() command.Body {
	return &command.SetIssuer{Issuer: b.key(), Terms: request[wire.IssuerTerms](b).Over(base[command.SetIssuer](b).Terms)}
}

// importCACert takes from the plan which certificate is the issuer's, and for which instance. Apply
// compares its public key with that of the instance.
func (b *builder) importCACert() command.Body {
	plan := planned[command.BindCACert](b)
	certs, err := userinput.Certificates("certificate", []byte(request[wire.ImportCACert](b).Certificate))
	b.fail(err)
	i := slices.IndexFunc(certs, func(c *x509.Certificate) bool { return bytes.Equal(c.Raw, plan.DER) })
	if b.require(i >= 0); b.err != nil {
		return nil
	}
	var given [][]byte
	for _, c := range certs {
		given = append(given, c.Raw)
	}
	if len(certs) == 1 && len(plan.Above) == 1 { // a parent that the cluster has imported
		parent, err := userinput.ParseCertificate(plan.Above[0])
		b.require(err == nil && certs[0].CheckSignatureFrom(parent) == nil)
	} else {
		b.require(len(plan.Above) == len(certs)-1 && containsAll(given, plan.Above))
	}
	subject := certs[i].Subject.CommonName
	if subject == "" || !lifecycle.Printable(subject) { // such a root keeps the label that it got at its import
		subject = plan.Subject
	}
	return &command.BindCACert{Issuer: b.key(), Version: plan.Version, Node: plan.Node, DER: certs[i].Raw, Subject: subject, Above: plan.Above}
}

func (b *builder) crossSign() command.Body {
	return &command.CrossSignRoot{Issuer: b.key(), By: lifecycle.KeyID(request[wire.CrossSign](b).By)}
}

func (b *builder) moveIssuer() command.Body {
	return &command.MoveIssuer{Issuer: b.key(), Parent: lifecycle.KeyID(request[wire.MoveIssuer](b).Parent)}
}

// AuthorizeImport converts a request to import certificates into an issuer.
func AuthorizeImport(issuer string, in *wire.AuthorizeImport) *command.AuthorizeImport {
	c := &command.AuthorizeImport{Issuer: lifecycle.KeyID(issuer)}
	for _, batch := range in.Batches {
		c.Batches = append(c.Batches, command.ImportBatch(batch))
	}
	return c
}

func (b *builder) authorizeImport() command.Body {
	return AuthorizeImport(b.name, request[wire.AuthorizeImport](b))
}

// ProfileTerms returns the terms of a request to set a profile. body is the JSON of in, which tells
// a backdate of 0 from an omitted one.
func ProfileTerms(in *wire.SetProfile, body []byte) (lifecycle.ProfileTerms, error) {
	var sent struct {
		Terms *struct{ Backdate *lifecycle.Milliseconds }
	}
	if json.Unmarshal(body, &sent) != nil || sent.Terms == nil {
		return in.Terms, wire.Errorf(wire.Invalid, "terms is required")
	}
	terms := in.Terms
	if sent.Terms.Backdate == nil {
		terms.Backdate = lifecycle.Backdate
	}
	return terms, nil
}

func (b *builder) setProfile() command.Body {
	terms, err := ProfileTerms(request[wire.SetProfile](b), b.Body)
	b.fail(err)
	// The leader converts Unicode labels, which the SDK cannot, so the signature would not match.
	compose.NormalRules(terms.Names, func(label string) string {
		if strings.ContainsFunc(label, func(r rune) bool { return r > unicode.MaxASCII }) {
			b.fail(wire.Errorf(wire.Invalid, "host label %q is not ASCII: in a signed change, write it as an A-label (xn--)", label))
		}
		return label
	})
	return compose.SetProfile(b.name, terms)
}

func (b *builder) dropProfile() command.Body { return &command.DropProfile{Name: b.name} }

// releaseCertificates takes from the plan which certificates have a row. Each must have a requested
// serial number.
func (b *builder) releaseCertificates() command.Body {
	in, plan := request[wire.ReleaseCertificates](b), planned[command.ReleaseCertificates](b)
	serials, sshSerials := map[lifecycle.RawSerial]bool{}, map[uint64]bool{}
	for _, text := range in.Serials {
		serial, err := wire.ParseAnySerial(text)
		b.fail(err)
		serials[serial] = true
	}
	for _, text := range in.Certificates {
		if cert, err := userinput.SSHCertificate("certificate", []byte(text)); err == nil {
			sshSerials[cert.Serial] = true
			continue
		}
		certs, err := userinput.Certificates("certificate", []byte(text))
		if b.fail(err); err != nil {
			return nil
		}
		facts, err := lifecycle.ReadCertificate(certs[0].Raw)
		b.fail(err)
		serials[lifecycle.NewRawSerial(facts.Serial)] = true
	}
	requested := func(serial []byte) bool {
		return serials[lifecycle.NewRawSerial(serial)] || len(serial) >= 8 && sshSerials[binary.BigEndian.Uint64(serial[len(serial)-8:])]
	}
	for _, serial := range plan.Serials {
		b.require(requested(serial[:]))
	}
	for _, id := range plan.Untracked {
		b.require(id.Serial.Check() == nil && requested(id.Serial.Bytes()))
	}
	return &command.ReleaseCertificates{Serials: plan.Serials, Untracked: plan.Untracked, Comment: in.Comment}
}
