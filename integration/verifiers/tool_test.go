//go:build clients

package verifiers

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

// tool judges one certificate: nil = good.
type tool func(certificate string) error

// command makes a tool of a program that ends with 0 and prints want for a good one.
func command(want, name string, args func(certificate string) []string) tool {
	return func(certificate string) error {
		out, err := exec.Command(name, args(certificate)...).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want) {
			return fmt.Errorf("%s: %v\n%s", name, err, out)
		}
		return nil
	}
}

// testTools has certificates judged by what a person would type.
func (f *fixture) testTools(t *testing.T) {
	ca, root, db := f.file("ca.pem"), f.file("root.pem"), "sql:"+t.TempDir()
	for _, args := range [][]string{{"-N", "-d", db, "--empty-password"}, {"-A", "-d", db, "-n", "root", "-t", "CT,C,C", "-a", "-i", root}} {
		if out, err := exec.Command("certutil", args...).CombinedOutput(); err != nil {
			t.Fatalf("certutil: %v\n%s", err, out)
		}
	}
	nss := func(methods ...string) tool {
		var how []string
		for _, part := range []string{"leaf", "chain"} {
			how = append(how, "-g", part)
			for _, m := range methods {
				how = append(how, "-m", m, "-s", "failIfNoInfo")
			}
		}
		return command("Chain is good!", "vfychain", func(c string) []string {
			return append(append([]string{"-d", db, "-pp", "-u", "0"}, how...), "-a", c, "-a", ca)
		})
	}
	java := f.write(t, "Check.java", f.section(t, "Java").block("java", 0))
	for name, judge := range map[string]tool{
		"openssl, CRL from the certificate's address": command(": OK", "openssl", func(c string) []string {
			return []string{"verify", "-crl_download", "-crl_check", "-CAfile", root, "-untrusted", c, c}
		}),
		"openssl, CRL file": command(": OK", "openssl", func(c string) []string {
			return []string{"verify", "-crl_check_all", "-CRLfile", f.file("crls.pem"), "-CAfile", root, "-untrusted", c, c}
		}),
		"openssl, OCSP": command(": good", "openssl", func(c string) []string {
			return []string{"ocsp", "-issuer", ca, "-cert", c, "-CAfile", root, "-url", f.cluster.publicURL() + "/ocsp"}
		}),
		"GnuTLS, OCSP": command("Certificate Status: good", "ocsptool", func(c string) []string {
			return []string{"--ask", "--load-cert", c, "--load-issuer", ca}
		}),
		"GnuTLS, CRL file": command("Chain verification output: Verified.", "certtool", func(c string) []string {
			return []string{"--verify", "--load-ca-certificate", root, "--load-crl", f.file("crls.pem"), "--infile", c}
		}),
		"NSS, OCSP, else CRL": nss("ocsp", "crl"), // it asks the first address of a name alone
		"NSS, CRL":            nss("crl"),
		"Java":                command("", "java", func(c string) []string { return []string{java, root, c} }),
	} {
		t.Run(name, func(t *testing.T) {
			if err := judge(f.file("good.pem")); err != nil {
				t.Errorf("the good certificate: %v", err)
			}
			if err := judge(f.file("revoked.pem")); err == nil || !strings.Contains(strings.ToLower(err.Error()), "revoked") {
				t.Errorf("the revoked certificate: %v", err)
			}
		})
	}
}
