package certfile

import (
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/authority/pki/pkitest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func bagsOf(t *testing.T, der []byte) (bags []asn1.RawValue) {
	t.Helper()
	var file pfx
	var infos []asn1.RawValue
	must(asn1.Unmarshal(der, &file))
	must(asn1.Unmarshal(file.AuthSafe.Content, &infos))
	for _, info := range infos {
		var s safe
		if err := s.open(info, "secret"); err != nil {
			t.Fatal(err)
		}
		bags = append(bags, s.bags...)
	}
	return bags
}

func TestRenewJavaKeystore(t *testing.T) {
	c, before := testCertificates(t), must(os.ReadFile("testdata/tomcat.p12"))
	_, old, _, err := pkcs12.DecodeChain(before, "secret")
	if err != nil {
		t.Fatal(err)
	}
	r := Renewal{Old: old, New: c["new"], Chain: []*x509.Certificate{c["ca2"]}}
	after := must(RenewPKCS12(before, "secret", r))

	was, is := bagsOf(t, before), bagsOf(t, after)
	if len(was) != 7 || len(is) != 7 {
		t.Fatalf("%d bags became %d, want 7", len(was), len(is))
	}
	var replaced []string
	for i := range was {
		if reflect.DeepEqual(was[i], is[i]) {
			continue
		}
		var a, b certBag
		must(asn1.Unmarshal(was[i].FullBytes, &a))
		must(asn1.Unmarshal(is[i].FullBytes, &b))
		if a.has(oidJavaTrusted) || !reflect.DeepEqual(a.Attributes, b.Attributes) {
			t.Errorf("bag %d is a trusted certificate, or its attributes changed", i)
		}
		replaced = append(replaced, string(b.Value.Content))
	}
	if !reflect.DeepEqual(replaced, []string{string(r.New.Raw), string(r.Chain[0].Raw)}) {
		t.Errorf("%d bags changed, want the certificate and its intermediate", len(replaced))
	}

	name := filepath.Join(t.TempDir(), "tomcat.p12")
	if err := os.WriteFile(name, after, 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := pkitest.Run(t, "openssl", "pkcs12", "-in", name, "-passin", "pass:secret", "-nodes", "-info")
	for _, want := range []string{"friendlyName: tomcat", "friendlyName: corp-root", "friendlyName: corp-ca", "Secret bag", "PRIVATE KEY", expand(c, "$new")} {
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("openssl does not show %q: %v\n%s", want, err, out)
		}
	}
	if _, err := RenewPKCS12(before, "wrong", r); err == nil {
		t.Error("a wrong password was accepted")
	}
}

func TestRenewPKCS12Schemes(t *testing.T) {
	c, key := testCertificates(t), pkitest.Key(t)
	r := Renewal{Old: c["old"], New: c["new"], Chain: []*x509.Certificate{c["ca2"], c["policy"]}}
	for name, encoder := range map[string]*pkcs12.Encoder{"RC2": pkcs12.LegacyRC2, "3DES": pkcs12.LegacyDES, "AES": pkcs12.Modern2023, "PBMAC1": pkcs12.Modern2026} {
		before := must(encoder.Encode(key, c["old"], []*x509.Certificate{c["ca1"], c["otherRoot"]}, "secret"))
		gotKey, leaf, chain, err := pkcs12.DecodeChain(must(RenewPKCS12(before, "secret", r)), "secret")
		if err != nil || !key.Equal(gotKey) || !leaf.Equal(r.New) || len(chain) != 3 ||
			!chain[0].Equal(c["ca2"]) || !chain[1].Equal(c["policy"]) || !chain[2].Equal(c["otherRoot"]) {
			t.Errorf("%s: the key or the certificates are wrong: %v", name, err)
		}
	}
}

// OpenSSL writes each file and reads the result, so both directions meet an independent implementation.
func TestRenewPKCS12OfOpenSSL(t *testing.T) {
	const password = "a long pässword, which takes more than one block of the hash function"
	c, dir := testCertificates(t), t.TempDir()
	cert, file := filepath.Join(dir, "old.pem"), filepath.Join(dir, "file.p12")
	if err := os.WriteFile(cert, []byte(expand(c, "$old")), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, options := range []string{
		"-certpbe AES-128-CBC -macalg sha1", "-certpbe AES-192-CBC -macalg sha384", "-certpbe AES-256-CBC -macalg sha512 -nomaciter",
		"-certpbe PBE-SHA1-3DES", "-certpbe PBE-SHA1-RC2-40", "-certpbe PBE-SHA1-RC2-128", "-certpbe NONE",
	} {
		args := append([]string{"pkcs12", "-legacy", "-export", "-nokeys", "-in", cert, "-out", file, "-passout", "pass:" + password}, strings.Fields(options)...)
		if out, err := pkitest.Run(t, "openssl", args...); err != nil {
			t.Fatalf("%s: %v\n%s", options, err, out)
		}
		renewed, err := RenewPKCS12(must(os.ReadFile(file)), password, Renewal{Old: c["old"], New: c["new"]})
		if err := errors.Join(err, os.WriteFile(file, renewed, 0o600)); err != nil {
			t.Fatalf("%s: %v", options, err)
		}
		out, err := pkitest.Run(t, "openssl", "pkcs12", "-legacy", "-in", file, "-passin", "pass:"+password, "-nokeys")
		if err != nil || !strings.Contains(out, expand(c, "$new")) {
			t.Errorf("%s: openssl does not show the new certificate: %v\n%s", options, err, out)
		}
	}
}

// FuzzRenewPKCS12 puts the input into a safe with a valid MAC, which random files would never reach.
func FuzzRenewPKCS12(f *testing.F) {
	c := testCertificates(f)
	var file pfx
	must(asn1.Unmarshal(must(pkcs12.LegacyDES.WithIterations(1).Encode(pkitest.Key(f), c["old"], nil, "secret")), &file))
	bag := func(name string) certBag { return certBag{Type: oidCertBag, Value: dataInfo{oidX509, c[name].Raw}} }
	leaf := must(asn1.Marshal(dataInfo{oidData, must(asn1.Marshal([]certBag{bag("old")}))}))
	f.Add(must(asn1.Marshal([]certBag{bag("ca1"), bag("root")})))
	f.Fuzz(func(t *testing.T, bags []byte) {
		file.AuthSafe.Content = must(asn1.Marshal([]asn1.RawValue{{FullBytes: leaf}, {FullBytes: must(asn1.Marshal(dataInfo{oidData, bags}))}}))
		if err := file.MAC.Update(file.AuthSafe.Content, "secret"); err != nil {
			t.Fatal(err)
		}
		renewed, err := RenewPKCS12(must(asn1.Marshal(file)), "secret", Renewal{Old: c["old"], New: c["new"], Chain: []*x509.Certificate{c["ca2"]}})
		if err != nil {
			return
		}
		if _, err := RenewPKCS12(renewed, "secret", Renewal{Old: c["new"], New: c["old"]}); err != nil {
			t.Errorf("the result cannot be renewed: %v", err)
		}
	})
}

func TestRenewPKCS12WithoutMAC(t *testing.T) {
	c := testCertificates(t)
	der := must(pkcs12.Passwordless.Encode(pkitest.Key(t), c["old"], nil, ""))
	if _, err := RenewPKCS12(der, "", Renewal{Old: c["old"], New: c["new"]}); err == nil || !strings.Contains(err.Error(), "no MAC") {
		t.Errorf("got error %v, want one about the missing MAC", err)
	}
}
