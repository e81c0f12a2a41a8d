package pki

import (
	"bytes"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

func TestCASubject(t *testing.T) {
	for _, tt := range []struct {
		organization string
		subject      []string
		want         string // the subject in RFC 4514, or a part of the error
	}{
		{"", []string{"DC=test", "dc=corp"}, "CN=Root,DC=corp,DC=test"},
		{"", []string{"C=DE", "O=Müller, Inc.", "OU=PKI"}, `CN=Root,OU=PKI,O=Müller\, Inc.,C=DE`},
		{"Corp", []string{"C=DE", "OU=PKI"}, "CN=Root,OU=PKI,O=Corp,C=DE"},
		{"Corp", []string{"C=DE"}, "CN=Root,O=Corp,C=DE"},
		{"Corp", []string{"O=Other"}, "set twice"},
		{"", []string{"CN=Other"}, "set it with cn"},
		{"", []string{"C=Germany"}, "C="},
		{"", []string{"DC=corp, DC=test"}, "several attributes"},
		{"", []string{"/C=DE"}, "several attributes"},
		{"", []string{"X=1"}, "unknown subject attribute"},
		{"", slices.Repeat([]string{"OU=" + strings.Repeat("a", 64)}, 20), "at most 1024"},
	} {
		terms := lifecycle.DefaultIssuerTerms(lifecycle.RootIssuer, "Root")
		terms.Organization, terms.Subject = tt.organization, tt.subject
		if err := CheckTerms(&terms); err != nil {
			if !strings.Contains(err.Error(), tt.want) {
				t.Errorf("%q: got %v, want %s", tt.subject, err, tt.want)
			}
			continue
		}
		d, err := DraftRoot(CAOrder{Terms: terms, Subject: "Root", SPKI: spkiOf(t, keyOf(t, KeyP256).Public()), Serial: serial(t), Now: now}, lifecycle.ES256)
		if err != nil {
			t.Fatal(err)
		}
		if got := d.FullSubject(); got != tt.want {
			t.Errorf("%q: got %s, want %s", tt.subject, got, tt.want)
		}
	}
}

// Nodes compare subjects by their bytes, and those of earlier releases encode them with crypto/x509.
func TestPlainCASubjectHasStandardEncoding(t *testing.T) {
	for _, name := range []string{"Corp CA", "R&D *", "Müller", "a_b", "CN=Root,DC=corp"} {
		got, err := MarshalCASubject(&lifecycle.IssuerTerms{CommonName: name, Organization: name})
		if err != nil {
			t.Fatal(err)
		}
		want, err := asn1.Marshal(pkix.Name{CommonName: name, Organization: []string{name}}.ToRDNSequence())
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("%q: got %x, want %x (%v)", name, got, want, err)
		}
	}
}

func TestCACommonNameWarnings(t *testing.T) {
	for name, want := range map[string]int{"CN=Root,DC=corp": 1, "cn = Root": 1, "/C=DE/CN=Root": 1, "Root, O=Corp": 1, "Corp, Inc. Root": 0, "E=mc2": 0, "": 0} {
		if got := CACommonNameWarnings(name, "--subject"); len(got) != want {
			t.Errorf("%q: got %q", name, got)
		}
	}
}
