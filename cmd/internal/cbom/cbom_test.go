package cbom_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"maps"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/chancery-project/chancery/cmd/internal/cbom"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// officialSchema compiles the schema that cyclonedx-go ships. The compiler cannot fetch URLs.
func officialSchema(t *testing.T) *jsonschema.Schema {
	t.Helper()
	dir, err := exec.Command("go", "list", "-f", "{{.Dir}}", "github.com/CycloneDX/cyclonedx-go").Output()
	if err != nil {
		t.Fatal(err)
	}
	const base = "http://cyclonedx.org/schema/"
	c := jsonschema.NewCompiler()
	c.AssertFormat()
	for id, file := range map[string]string{"bom-1.6.schema.json": "bom-1.6.schema.json", "spdx.schema.json": "spdx.schema.json", "jsf-0.82.schema.json": "jsf-0.82.schemax.json"} {
		b, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "schema", file))
		if err != nil {
			t.Fatal(err)
		}
		if err := c.AddResource(base+id, decode(t, b)); err != nil {
			t.Fatal(err)
		}
	}
	schema, err := c.Compile(base + "bom-1.6.schema.json")
	if err != nil {
		t.Fatal(err)
	}
	return schema
}

func decode(t *testing.T, b []byte) any {
	t.Helper()
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// parse validates a bill of materials and returns its components by reference.
func parse(t *testing.T, bom *cbom.BOM) map[string]cdx.Component {
	t.Helper()
	b, err := json.Marshal(bom)
	if err != nil {
		t.Fatal(err)
	}
	schema := officialSchema(t)
	if err := schema.Validate(decode(t, b)); err != nil {
		t.Fatalf("%v\nin %s", err, b)
	}
	if schema.Validate(decode(t, bytes.Replace(b, []byte(`"bomFormat"`), []byte(`"format"`), 1))) == nil {
		t.Fatal("the schema accepts an invalid document")
	}
	var parsed cdx.BOM
	if err := cdx.NewBOMDecoder(bytes.NewReader(b), cdx.BOMFileFormatJSON).Decode(&parsed); err != nil || parsed.SpecVersion != cdx.SpecVersion1_6 {
		t.Fatalf("version %v, %v", parsed.SpecVersion, err)
	}
	byRef := map[string]cdx.Component{}
	for _, c := range *parsed.Components {
		if _, twice := byRef[c.BOMRef]; twice {
			t.Errorf("two components are %s", c.BOMRef)
		}
		byRef[c.BOMRef] = c
	}
	return byRef
}

func hasProperty(c cdx.Component, name, value string) bool {
	return c.Properties != nil && slices.Contains(*c.Properties, cdx.Property{Name: name, Value: value})
}

func TestEmpty(t *testing.T) {
	if got := parse(t, cbom.New(time.Now())); len(got) != 0 {
		t.Errorf("got %v", got)
	}
}

func TestEachVersionHasItsOwnLevel(t *testing.T) {
	k := &wire.Key{Name: "moved", Alg: lifecycle.ES256, Owner: "ops@example.com"}
	for n, alg := range lifecycle.Algorithms {
		kid := wire.Text(alg)
		v := wire.Version{Version: uint64(n + 1), State: lifecycle.States[n%len(lifecycle.States)], ActivatedAt: wire.AsTime(time.Now()),
			Instances: []wire.Instance{{KID: kid, Node: "n1"}, {KID: kid, Node: "n2"}, {Node: "n3"}}}
		if alg != k.Alg {
			v.Alg = alg
		}
		if alg.IsRSA() {
			v.Bits = 3072
		}
		k.Versions = append(k.Versions, v)
	}
	bom := cbom.New(time.Now())
	if err := bom.AddKey(k); err != nil {
		t.Fatal(err)
	}
	components, got := parse(t, bom), map[string]int{}
	for _, c := range components {
		if key := c.CryptoProperties.RelatedCryptoMaterialProperties; key != nil {
			got[key.ID] = *components[string(key.AlgorithmRef)].CryptoProperties.AlgorithmProperties.NistQuantumSecurityLevel
			if !hasProperty(c, "chancery:owner", k.Owner) || !hasProperty(c, "chancery:node", "n2") || hasProperty(c, "chancery:node", "n3") {
				t.Errorf("%s has the properties %v", c.BOMRef, *c.Properties)
			}
		}
	}
	want := map[string]int{"ES256": 0, "ES384": 0, "EdDSA": 0, "RS256": 0, "PS256": 0, "ML-DSA-44": 2, "ML-DSA-65": 3, "ML-DSA-87": 5}
	if !maps.Equal(got, want) {
		t.Errorf("levels = %v, want %v", got, want)
	}
}

func TestUnknownAlgorithmIsNotReportedAsClassical(t *testing.T) {
	if err := cbom.New(time.Now()).AddKey(&wire.Key{Name: "k", Alg: "SLH-DSA", Versions: []wire.Version{{Version: 1}}}); err == nil {
		t.Error("no error")
	}
}

func TestCertificates(t *testing.T) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	issuedBy := func(name string) string {
		template := &x509.Certificate{SerialNumber: big.NewInt(7), Subject: pkix.Name{CommonName: "Root"}, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour)}
		der, err := x509.CreateCertificate(rand.Reader, template, &x509.Certificate{Subject: pkix.Name{CommonName: name}}, public, private)
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	own := wire.IssuerInstance{Version: 1, KID: "kid", PEM: issuedBy("Root")}
	bom := cbom.New(time.Now())
	if err := bom.AddKey(&wire.Key{Name: "root", Alg: lifecycle.EdDSA, Versions: []wire.Version{{Version: 1, State: lifecycle.Active, Instances: []wire.Instance{{KID: "kid"}}}}}); err != nil {
		t.Fatal(err)
	}
	if err := bom.AddIssuer(&wire.Issuer{Name: "root", Owner: "pki@example.com", Instances: []wire.IssuerInstance{own, own, {Version: 2}},
		CrossCertificates: []wire.CrossCertificate{{Version: 1, PEM: issuedBy("Other")}, {Version: 1}}}); err != nil {
		t.Fatal(err)
	}
	components := parse(t, bom)
	var issuers []string
	for _, c := range components {
		if cert := c.CryptoProperties.CertificateProperties; cert != nil {
			issuers = append(issuers, cert.IssuerName)
			if components[string(cert.SubjectPublicKeyRef)].Name != "root" || components[string(cert.SignatureAlgorithmRef)].Name != "Ed25519" || !hasProperty(c, "chancery:owner", "pki@example.com") {
				t.Errorf("got %+v with %v", cert, *c.Properties)
			}
		}
	}
	if slices.Sort(issuers); !slices.Equal(issuers, []string{"CN=Other", "CN=Root"}) {
		t.Errorf("certificates by %v", issuers)
	}
}

func TestFoundKeys(t *testing.T) {
	bom := cbom.New(time.Now())
	bom.AddLimit("skipped a file")
	levels := map[string]int{"RSA-2048": 0, "ECDSA-P521": 0, "Ed25519": 0, "ML-DSA-65": 3}
	for _, algorithm := range []string{"RSA-2048", "ECDSA-P521", "Ed25519", "ML-DSA-65", "ssh-dss"} {
		bom.AddFoundKey(cbom.FoundKey{ID: algorithm, Algorithm: algorithm, Status: "exposed", Private: true, Subjects: []string{"CN=web"},
			Occurrences: []cbom.Occurrence{{Location: "app.jar!web.key", Line: 1, Context: "private key"}}})
	}
	got := parse(t, bom)
	for algorithm, level := range levels {
		key := got["found/"+algorithm]
		if !hasProperty(key, "chancery:status", "exposed") || (*key.Evidence.Occurrences)[0].Location != "app.jar!web.key" {
			t.Errorf("got %+v", key)
		}
		ref := key.CryptoProperties.RelatedCryptoMaterialProperties.AlgorithmRef
		if p := got[string(ref)].CryptoProperties.AlgorithmProperties; *p.NistQuantumSecurityLevel != level {
			t.Errorf("%s has the level %d", algorithm, *p.NistQuantumSecurityLevel)
		}
	}
	if ref := got["found/ssh-dss"].CryptoProperties.RelatedCryptoMaterialProperties.AlgorithmRef; ref != "" {
		t.Errorf("an unknown algorithm refers to %s", ref)
	}
}
