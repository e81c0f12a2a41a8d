//go:build !clientonly && !windows

package root

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"golang.org/x/crypto/ssh"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/kit"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/nodesign"
	"github.com/chancery-project/chancery/transport/wire"
)

// A fileFlagCase has what the tests need to make a command read a flag's file.
type fileFlagCase struct {
	sample string // name of the file's content in writeSamples
	args   string // replaces the default arguments, and adds further flags
}

// fileFlagCases is keyed by "COMMAND --FLAG", or by "--FLAG" for all other commands.
var fileFlagCases = map[string]fileFlagCase{
	"--ca":                            {sample: "cert.pem"},
	"--cert-of":                       {sample: "cert.pem"},
	"--claims":                        {sample: "settings.json"},
	"--config":                        {sample: "invalid.toml"},
	"--csr":                           {sample: "csr.pem"},
	"--enrolment":                     {sample: "token"},
	"--envelope":                      {sample: "request.json"},
	"--escrow":                        {sample: "public.pem"},
	"--file":                          {sample: "settings.json"},
	"--identity":                      {sample: "id_ecdsa"},
	"--in":                            {sample: "token"},
	"--jwks":                          {sample: "keys.jwks"},
	"--kit":                           {sample: "kit"},
	"--policy":                        {sample: "settings.json"},
	"--public-key":                    {sample: "cert.pem"},
	"--roots":                         {sample: "cert.pem"},
	"--sig":                           {sample: "signature"},
	"--sign-as":                       {sample: "id_ecdsa"},
	"--signature":                     {sample: "token"},
	"--ssh-key":                       {sample: "id_ecdsa"},
	"--token-file":                    {sample: "token"},
	"agent --trust":                   {"keys.jwks", "--kubernetes x --foreground --dir agent"},
	"cert sign --csr":                 {"csr.pem", "--issuer corp --out output"},
	"cert import --crl":               {"crl.pem", "leaf.pem"},
	"consumer enrol --enrolment":      {"token", "x --out output"},
	"consumer run --roots":            {"cert.pem", "x --format crl --out output --once"},
	"issuer create --crl":             {"crl.pem", "x --file ca.pem --no-escrow"},
	"issuer create --escrow":          {"public.pem", "x --custody shared"},
	"issuer create --file":            {"ca.pem", "x --no-crl --no-escrow"},
	"issuer create --password-file":   {"token", "x --file encrypted.pem --no-crl --no-escrow"},
	"issuer create --public-key":      {"cert.pem", "x --file key.pem --no-crl --no-escrow"},
	"issuer import-crl --crl":         {sample: "crl.pem"},
	"key create --escrow":             {"public.pem", "x --custody shared"},
	"key rewrap --file":               {"key.pem", "request.json"},
	"key rotate --escrow":             {"public.pem", "x --custody shared"},
	"login --ssh-key":                 {"id_ecdsa", "--out output"},
	"principal rescue --config":       {"invalid.toml", "--out output"},
	"restore --identity":              {"id_ecdsa", "token"},
	"restore --sign-as":               {"key.pem", "token"},
	"seal --config":                   {"invalid.toml", "--local"},
	"cert renew --key-file":           {"key.pem", "leaf.pem"},
	"cert issue --password-file":      {"token", "--issuer corp --out output.p12"},
	"cert renew --password-file":      {"token", "leaf.p12"},
	"ceremony check --password-file":  {sample: "token"},
	"ceremony export --password-file": {sample: "token"},
	"ceremony init --crl":             {"crl.pem", "x --root-cert cert.pem --root-key key.pem"},
	"ceremony init --escrow-key":      {"key.pem", "x --no-root"},
	"ceremony init --password-file":   {"token", "x --root-cert cert.pem --root-key encrypted.pem --crl crl.pem --escrow-key encrypted.pem"},
	"ceremony init --root-cert":       {"cert.pem", "x --root-key key.pem"},
	"ceremony init --root-key":        {"key.pem", "x --root-cert cert.pem"},
	"ceremony run --kit":              {"kit", "ceremony.json"},
	"ceremony run --password-file":    {"token", "ceremony.json"},
	"cluster bootstrap --kit":         {sample: "kit.pub"},
	"cluster set-kit --kit":           {sample: "kit.pub"},
	"init --kit":                      {"kit.pub", "--config valid.toml --admin-out admin"},
	"recover --kit":                   {"kit", "--config valid.toml"},
	"recover --password-file":         {"token", "--config valid.toml --kit kit"},
	"restore --kit":                   {"kit", "token"},
	"restore --password-file":         {"token", "token --kit kit"},
	"cert revoke --file":              {"serials", "--reason superseded --yes"},
	"cert status --crl":               {"crl.pem", "leaf.pem --issuer-cert cert.pem"},
	"cert status --issuer-cert":       {"cert.pem", "leaf.pem --crl crl.pem"},
	"cert status --ocsp-response":     {"token", "leaf.pem --issuer-cert cert.pem"},
	"issuer import --file":            {sample: "cert.pem"},
	"join --token-file":               {"token", "--config valid.toml"},
	"jwt verify --jwks":               {"keys.jwks", "a.b.c"},
	"key import --file":               {sample: "key.pem"},
	"idp add --client-secret-file":    {"token", "x --sso"},
	"key import --password-file":      {"token", "x --file encrypted.pem"},
	"key rewrap --escrow-key":         {"key.pem", "request.json"},
	"key rewrap --password-file":      {"token", "request.json --file encrypted.pem"},
	"log verify --file":               {"settings.json", "--root " + strings.Repeat("0", 64)},
	"log verify --heads":              {"settings.json", "--file settings.json --nodes nodes"},
	"log verify --nodes":              {"nodes", "--file settings.json --heads settings.json"},
	"principal add --ssh-key":         {sample: "id_ecdsa.pub"},
	"principal grant --ssh-key":       {sample: "id_ecdsa.pub"},
	"principal ungrant --ssh-key":     {sample: "id_ecdsa.pub"},
	"recover --identity":              {"id_ecdsa", "--config valid.toml --plan"},
	"recover --sign-as":               {"key.pem", "--config valid.toml"},
	"scan --password-file":            {"token", "key.pem"},
	"ssh renew --key-file":            {"id_ecdsa", "host-cert.pub"},
	"ssh sign --public-key":           {"id_ecdsa.pub", "x --login x"},
	"status --cert":                   {"cert.pem", "--cert-key key.pem"},
	"status --cert-key":               {"key.pem", "--cert cert.pem"},
	"verify --jwks":                   {"keys.jwks", "x --offline"},

	"ceremony rekey --kit":               {"kit", "--new-password-file token"},
	"ceremony rekey --new-password-file": {sample: "token"},
	"ceremony rekey --password-file":     {"token", "--new-password-file token"},
}

// requiredValues has the required flags that do not accept the value x.
var requiredValues = map[string]string{"purpose": "artifact", "object": "pkcs11:object=x"}

func lookUpCase(command, flag string) fileFlagCase {
	return cmp.Or(fileFlagCases[command+" --"+flag], fileFlagCases["--"+flag])
}

// writeSamples fills the working directory with valid files in UTF-8.
func writeSamples(t *testing.T) {
	must := func(b []byte, err error) []byte {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	block := func(label string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	sshKey, err := ssh.NewPublicKey(key.Public())
	if err != nil {
		t.Fatal(err)
	}
	sshPrivate, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		t.Fatal(err)
	}
	encrypted, err := ssh.MarshalPrivateKeyWithPassphrase(key, "", []byte("c2lnbmF0dXJl"))
	if err != nil {
		t.Fatal(err)
	}
	start, end := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	cert := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: start, NotAfter: end, SubjectKeyId: []byte{1},
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, IsCA: true, BasicConstraintsValid: true}
	certPEM := block("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)))
	keyPEM := block("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key)))
	leaf := &x509.Certificate{SerialNumber: big.NewInt(2), NotBefore: start, NotAfter: end}
	if leaf, err = x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, leaf, cert, key.Public(), key))); err != nil {
		t.Fatal(err)
	}
	// Only the public half of this RSA key is used, so its modulus may be any odd number.
	transportKey := must(x509.MarshalPKIXPublicKey(&rsa.PublicKey{N: new(big.Int).SetBytes(bytes.Repeat([]byte{0xfb}, 384)), E: 65537}))
	ref := command.TransferRef{Key: "x", Version: 1, Node: ledgertest.KeyedNodeID("n1"), ID: ledgertest.CKAID("transfer")}
	var base lifecycle.StatementBase
	announced := must(nodesign.SignBase(ledgertest.NodeKey("n1"), "cluster", base, &command.AnnounceTransportKey{TransferRef: ref, SPKI: transportKey}))
	request := wire.Transfer{ID: ref.ID.String(), Key: "x", Version: 1, Node: "n1", NodeID: string(ref.Node),
		PublicKey: must(x509.MarshalPKIXPublicKey(key.Public())), TransportKey: transportKey,
		Announcement: &wire.NodeSignature{Cluster: "cluster", Digest: base.Digest[:], Signature: string(announced)}}
	publicKit, _, err := kit.Marshal(&kit.Public{EscrowKey: transportKey})
	must(nil, err)
	ceremony, _, err := kit.Marshal(new(kit.Request))
	must(nil, err)
	serial := lifecycle.NewSerial(1, [13]byte{})
	host := &ssh.Certificate{Key: sshKey, CertType: ssh.HostCert, KeyId: "x/" + serial.String(), Serial: serial.SSH(), ValidPrincipals: []string{"web.test"}}
	signer, err := ssh.NewSignerFromKey(key)
	must(nil, err)
	must(nil, host.SignCert(rand.Reader, signer))
	const config = "node_name = \"n1\"\ndata_dir = \"data\"\n[keystore]\nkey_file = \"seal.key\"\n" +
		"[listen]\napi = \"127.0.0.1:1\"\npublic = \"127.0.0.1:2\"\nnode = \"127.0.0.1:3\"\ngossip = \"127.0.0.1:4\"\n"
	for name, text := range map[string]string{
		"cert.pem":      certPEM,
		"ca.pem":        certPEM + keyPEM,
		"leaf.pem":      block("CERTIFICATE", leaf.Raw),
		"leaf.p12":      string(must(pkcs12.Modern2023.Encode(key, leaf, nil, "c2lnbmF0dXJl"))),
		"request.json":  string(must(json.MarshalIndent(request, "", " "))),
		"signature":     strings.Repeat("AQEB", 21) + "AQ==\n",
		"crl.pem":       block("X509 CRL", must(x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: start, NextUpdate: end}, cert, key))),
		"csr.pem":       block("CERTIFICATE REQUEST", must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key))),
		"encrypted.pem": block(encrypted.Type, encrypted.Bytes),
		"host-cert.pub": string(ssh.MarshalAuthorizedKey(host)),
		"id_ecdsa":      block(sshPrivate.Type, sshPrivate.Bytes),
		"id_ecdsa.pub":  string(ssh.MarshalAuthorizedKey(sshKey)),
		"invalid.toml":  config + "[log]\nformat = \"xml\"\n", // fails the last check, so no node starts
		"key.pem":       keyPEM,
		"kit":           block("AGE ENCRYPTED FILE", []byte("damaged")),
		"kit.pub":       string(publicKit),
		"ceremony.json": string(ceremony),
		"keys.jwks":     "{\n\"keys\": []\n}\n",
		"nodes":         string(ref.Node) + "\n",
		"public.pem":    block("PUBLIC KEY", transportKey),
		"serials":       "0123456789abcdef0123456789abcdef\n",
		"settings.json": "{\n}\n",
		"token":         "c2lnbmF0dXJl\n",
		"valid.toml":    config,
	} {
		must(nil, os.WriteFile(name, []byte(text), 0o600))
	}
}

// encodings returns a text as Windows editors and shells save it.
func encodings(text string) map[string][]byte {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	all := map[string][]byte{"BOM": []byte("\ufeff" + text), "CRLF": []byte(crlf)}
	for _, unit := range utf16.Encode([]rune("\ufeff" + crlf)) {
		all["UTF-16LE"] = binary.LittleEndian.AppendUint16(all["UTF-16LE"], unit)
		all["UTF-16BE"] = binary.BigEndian.AppendUint16(all["UTF-16BE"], unit)
	}
	return all
}

// argsWithInput returns the command with its required arguments and flags, and the file "input" for flag.
func argsWithInput(name string, c *cmdutil.Command, flag string) []string {
	args := strings.Fields(lookUpCase(name, flag).args)
	if len(args) == 0 {
		for word := range strings.FieldsSeq(c.Args) {
			if word != "..." && word[0] != '[' {
				args = append(args, "x")
			}
		}
	}
	for _, f := range c.Flags {
		other := f.Names()[0]
		if other == flag || slices.Contains(args, "--"+other) || !f.IsRequired() {
			continue
		}
		switch f.FileKind() {
		case cmdutil.NotAFile:
			args = append(args, "--"+other, cmp.Or(requiredValues[other], "x"))
		case cmdutil.OutputKind:
			args = append(args, "--"+other, "output")
		default:
			args = append(args, "--"+other, lookUpCase(name, other).sample)
		}
	}
	return slices.Concat(strings.Fields("chancery "+name), args, []string{"--" + flag, "input"})
}

// runWithInput returns a command's exit code, output and requests. The node rejects every change.
func runWithInput(t *testing.T, args []string, content []byte) (result, requests string) {
	t.Helper()
	if err := cmp.Or(os.WriteFile("input", content, 0o600), os.RemoveAll("output"), os.RemoveAll("output.p12")); err != nil {
		t.Fatal(err)
	}
	var sent, out bytes.Buffer
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		fmt.Fprintf(&sent, "%s %s %s %s %v\n", r.Method, r.URL, r.Header.Get("Authorization"), body, err)
		w.Header().Set(wire.HeaderEpoch, "1")
		w.Header().Set(wire.HeaderIndex, "1")
		if r.URL.Path == wire.Path(wire.PathStatement, "x") {
			fmt.Fprint(w, wire.ApprovalPreamble+"\nproposal: x\n")
			return
		}
		if r.Method == http.MethodGet {
			ca, err := os.ReadFile("cert.pem")
			if err != nil {
				t.Error(err)
			}
			fmt.Fprintf(w, `{"purpose":"artifact","alg":"ES256","imported":{"pem":%q}}`, ca) // a key and an issuer
			return
		}
		w.WriteHeader(http.StatusForbidden)
		if r.Header.Get(wire.HeaderSignature) == wire.SignatureOffer {
			inputs := &wire.SigningInputs{Cluster: "cluster", Epoch: 1, Actor: "admin",
				Kind: uint16(command.KindRevokePrincipal), Plan: command.Marshal(&command.RevokePrincipal{Name: "x"})}
			if err := json.NewEncoder(w).Encode(wire.Error{Code: wire.SignatureRequired, Signing: inputs}); err != nil {
				t.Error(err)
			}
			return
		}
		fmt.Fprint(w, `{"code":"denied","message":"denied"}`)
	}))
	args = slices.Concat(args, []string{"--addr", node.URL, "--request-id", "01900000-0000-7000-8000-00000000000a"})
	code := RunContext(t.Context(), args, strings.NewReader(""), &out, &out)
	node.Close()
	return fmt.Sprintf("exit %d: %s", code, strings.ReplaceAll(out.String(), node.Listener.Addr().String(), "NODE")), sent.String()
}

func checkFileFlag(t *testing.T, name string, c *cmdutil.Command, f cmdutil.Flag) {
	flag := f.Names()[0]
	sample, err := os.ReadFile(lookUpCase(name, flag).sample)
	if err != nil {
		t.Fatalf("add a sample for this flag to fileFlagCases: %v", err)
	}
	args := argsWithInput(name, c, flag)
	want, wantRequests := runWithInput(t, args, sample)
	got, gotRequests := runWithInput(t, args, nil)
	if f.FileKind() == cmdutil.BinaryKind {
		if got == want && gotRequests == wantRequests {
			t.Errorf("%q does not read the file: %s", args, got)
		}
		if flag == "in" { // a message: every byte counts
			for encoding, content := range encodings(string(sample)) {
				if _, gotRequests := runWithInput(t, args, content); gotRequests == wantRequests {
					t.Errorf("%s: the message was altered", encoding)
				}
			}
			return
		}
		// The other binary files have a text form as well.
	} else if !strings.Contains(got, "input is empty") || strings.HasPrefix(got, "exit 0") {
		t.Fatalf("%q with an empty file: %s", args, got)
	}
	_, again := runWithInput(t, args, sample)
	randomized := again != wantRequests // by a signature or a new key
	for encoding, content := range encodings(string(sample)) {
		got, gotRequests := runWithInput(t, args, content)
		switch {
		case f.FileKind() == cmdutil.PasswordKind && encoding != "CRLF":
			if !strings.Contains(got, "save it as UTF-8") {
				t.Errorf("%s: got %s, want an error that names the encoding", encoding, got)
			}
		case got != want, !randomized && gotRequests != wantRequests:
			t.Errorf("%s: got %s%s\nwant %s%s", encoding, got, gotRequests, want, wantRequests)
		}
	}
}

// TestFileFlags runs every command with each of its file flags. The encoding of a text file must
// change neither the output nor the requests, and an empty file must be reported as such.
func TestFileFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("CHANCERY_CONFIG_DIR", t.TempDir())
	t.Setenv("CHANCERY_CONFIG", "invalid.toml")
	t.Setenv("SSH_AUTH_SOCK", "")
	writeSamples(t)
	visit := func(name string, c *cmdutil.Command, flags []cmdutil.Flag) {
		for _, f := range flags {
			switch kind := f.FileKind(); {
			case kind == cmdutil.NotAFile && strings.HasSuffix(f.Synopsis(), " FILE"):
				t.Errorf("%s %s must be declared with cmdutil.InputFile, PasswordFile, BinaryFile or OutputFile", name, f.Synopsis())
			case kind != cmdutil.NotAFile && kind != cmdutil.OutputKind:
				t.Run(name+" --"+f.Names()[0], func(t *testing.T) { checkFileFlag(t, name, c, f) })
			}
		}
	}
	var walk func(prefix string, parent *cmdutil.Command)
	walk = func(prefix string, parent *cmdutil.Command) {
		for _, c := range parent.Subcommands {
			visit(prefix+c.Name, c, c.Flags)
			walk(prefix+c.Name+" ", c)
		}
	}
	root := newCmdRoot()
	for _, f := range root.Flags {
		if f.Names()[0] == "sign-as" { // only a change opens this file
			visit("principal revoke", root.Subcommand("principal").Subcommand("revoke"), []cmdutil.Flag{f})
		} else {
			visit("status", root.Subcommand("status"), []cmdutil.Flag{f})
		}
	}
	walk("", root)
}
