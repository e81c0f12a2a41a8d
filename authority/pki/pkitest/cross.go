package pkitest

import (
	"crypto/x509"
	"time"

	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// CrossSignedRoot creates another root on a node and has Root cross-sign it. It requires format 5.
func (p *PKI) CrossSignedRoot(name lifecycle.KeyID, node int) {
	p.t.Helper()
	ca := p.newRoot(name, node)
	p.Ledger.Must(p.t, &command.CrossSignRoot{Issuer: name, By: RootName})
	template := Template(string(name), time.Hour)
	template.IsCA, template.BasicConstraintsValid = true, true
	p.record(p.Root, RootName, p.Nodes[0], create(p.t, template, p.Root.Cert, ca.Key, p.Root.Key), lifecycle.ProfileCA)
}

// CrossSignByNewRoot creates another root on a node, has it cross-sign Root, and returns it. It requires format 5.
func (p *PKI) CrossSignByNewRoot(name lifecycle.KeyID, node int) *CA {
	p.t.Helper()
	ca := p.newRoot(name, node)
	p.Ledger.Must(p.t, &command.CrossSignRoot{Issuer: RootName, By: name})
	template := Template(p.Root.Cert.Subject.CommonName, time.Hour)
	template.IsCA, template.BasicConstraintsValid = true, true
	p.record(ca, name, p.Nodes[node], create(p.t, template, ca.Cert, p.Root.Key, ca.Key), lifecycle.ProfileCA)
	return ca
}

// MoveToNewRoot creates another root on a node and has it certify corp. Corp keeps the former
// certificates. It requires format 5.
func (p *PKI) MoveToNewRoot(name lifecycle.KeyID, node int) {
	p.t.Helper()
	root := p.newRoot(name, node)
	p.Ledger.Must(p.t, &command.MoveIssuer{Issuer: CorpName, Parent: name})
	for i, old := range p.Corp {
		cert := certified(p.t, root, old.Cert.Subject.CommonName, old.Key).Cert
		p.record(root, name, p.Nodes[node], cert, lifecycle.ProfileCA)
		p.Ledger.Must(p.t, &command.BindCACert{Issuer: CorpName, Version: 1, Node: p.Nodes[i], DER: cert.Raw, Subject: cert.Subject.CommonName})
	}
}

// MoveToShortLivedRoot is MoveToNewRoot for a root on the first node that expires after ttl, as do corp's
// new certificates. It returns the one of the first node.
func (p *PKI) MoveToShortLivedRoot(name lifecycle.KeyID, ttl time.Duration) *x509.Certificate {
	p.t.Helper()
	p.issuer(name, lifecycle.RootIssuer, "", p.Nodes[:1])
	root := certified(p.t, nil, string(name), p.key(name, p.Nodes[0]))
	template := *root.Cert
	template.NotAfter = p.Ledger.Clock().Now().Add(ttl)
	root.Cert = create(p.t, &template, &template, root.Key, root.Key)
	p.Ledger.Must(p.t, &command.BindCACert{Issuer: name, Version: 1, Node: p.Nodes[0], DER: root.Cert.Raw, Subject: string(name)})
	p.use(name)
	p.Ledger.Must(p.t, &command.MoveIssuer{Issuer: CorpName, Parent: name})
	var certs []*x509.Certificate
	for i, old := range p.Corp {
		template := *certified(p.t, root, old.Cert.Subject.CommonName, old.Key).Cert
		template.NotAfter = root.Cert.NotAfter
		cert := create(p.t, &template, root.Cert, old.Key, root.Key)
		p.record(root, name, p.Nodes[0], cert, lifecycle.ProfileCA)
		p.Ledger.Must(p.t, &command.BindCACert{Issuer: CorpName, Version: 1, Node: p.Nodes[i], DER: cert.Raw, Subject: cert.Subject.CommonName})
		certs = append(certs, cert)
	}
	return certs[0]
}

func (p *PKI) newRoot(name lifecycle.KeyID, node int) *CA {
	p.t.Helper()
	p.issuer(name, lifecycle.RootIssuer, "", p.Nodes[node:node+1])
	ca := certified(p.t, nil, string(name), p.key(name, p.Nodes[node]))
	p.Ledger.Must(p.t, &command.BindCACert{Issuer: name, Version: 1, Node: p.Nodes[node], DER: ca.Cert.Raw, Subject: string(name)})
	p.use(name)
	return ca
}
