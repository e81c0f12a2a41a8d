package health_test

import (
	"crypto/rand"
	"crypto/x509"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// resignedRoot issues a certificate for web.corp.test, and then limits the root to a domain.
func resignedRoot(domain string) func(*world) {
	return func(w *world) {
		w.pki.Issue(0, "web.corp.test")
		root, template := w.pki.Root, *w.pki.Root.Cert
		template.PermittedDNSDomains, template.NotAfter = []string{domain}, template.NotAfter.AddDate(1, 0, 0)
		der, err := x509.CreateCertificate(rand.Reader, &template, &template, root.Key.Public(), root.Key)
		if err != nil {
			w.t.Fatal(err)
		}
		w.do(&command.BindCACert{Issuer: pkitest.RootName, Version: 1, Node: w.nodes[0], DER: der, Subject: template.Subject.CommonName})
	}
}

// narrowedSettings gives an issuer a limit that its certificate lacks, in a cluster of some format.
func narrowedSettings(format uint64, name lifecycle.KeyID) func(*world) {
	return func(w *world) {
		w.pki = pkitest.NewPKIWithFormat(w.t, format, 3)
		w.Ledger, w.nodes = w.pki.Ledger, w.pki.Nodes
		terms := w.View().Issuer(name).IssuerTerms
		terms.Names.PermittedDNS = []string{"web.corp.test"}
		w.do(&command.SetIssuer{Issuer: name, Terms: terms})
	}
}

// narrowedAboveTLSName limits the root to web.corp.test, and makes corp issue the nodes' certificates for name.
func narrowedAboveTLSName(name string) func(*world) {
	return func(w *world) {
		narrowedSettings(command.Format10, pkitest.RootName)(w)
		w.set(func(s *lifecycle.Settings) { s.TLSIssuer, s.TLSNames = string(pkitest.CorpName), []string{name} })
	}
}
