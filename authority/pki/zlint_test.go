//go:build extended

package pki

import (
	"bytes"
	"crypto"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

var (
	zlintRounds = flag.Int("zlint", 200, "random certificates of each profile that zlint looks at")
	zlintSeed   = flag.Uint64("zlint.seed", 0, "seed of the random orders; 0 = draw one")
)

const zlintRule = anyRequester + "dns = ['**']\nips = ['0.0.0.0/0', '::/0']\nuris = ['spiffe://**']\nemails = ['*@*']\n"

// zlintProfiles have the content that no built-in profile has.
var zlintProfiles = map[string]string{
	"subject": clientFields + `subject = ["DC=test", "DC=corp", "C=DE", "ST=Bayern", "L=München", "STREET=Weg 1", "postalCode=80331", "O=A&B_Corp", "OU=a", "OU=b",
		"title=Dr.", "GN=Olga", "SN=Müller", "UID={requester}", "serialNumber=42", "dnQualifier=q", "2.5.4.97=VATDE-1"]` + zlintRule,
	"extensions": clientFields + `policies = ["1.3.6.1.4.1.32473.1", "1.3.6.1.4.1.32473.3"]
		extensions = [{oid = "1.3.6.1.5.5.7.1.24", der = "3003020105"}, {oid = "1.3.6.1.4.1.32473.2", text = "role", critical = true}]` + zlintRule,
	"UPN": "extended_usage = ['clientAuth']\nupns = ['{requester}@corp.test']" + zlintRule,
	"URN": clientFields + "uris = ['urn:plant:opcua:{requester}']" + zlintRule,
	"subordinate CA": "subject = ['O=Mesh', 'CN=Mesh CA']\npolicies = ['1.3.6.1.4.1.32473.1']\n" +
		"ca.constraints = {permitted_dns = ['test'], excluded_ips = ['192.0.2.0/24'], permitted_uris = ['corp.test'], permitted_emails = ['mail.test']}" + zlintRule,
}

// TestZLint issues random certificates of every profile and has zlint judge each.
func TestZLint(t *testing.T) {
	seed := *zlintSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d (-zlint.seed)", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	var certificates bytes.Buffer // as integration/zlint reads them
	out := json.NewEncoder(&certificates)
	look := func(about string, der []byte) {
		if err := out.Encode(struct {
			About string
			DER   []byte
		}{about, der}); err != nil {
			t.Fatal(err)
		}
	}
	var roots, cas []*testCA
	for _, alg := range []lifecycle.Algorithm{lifecycle.ES256, lifecycle.ES384, lifecycle.EdDSA, lifecycle.RS256} {
		root := newRoot(t, alg)
		issuing := root.issuing(t, alg, func(terms *lifecycle.IssuerTerms) {
			if r.IntN(2) == 0 {
				terms.Names = lifecycle.NameConstraints{PermittedDNS: []string{"test"}, PermittedIPs: []string{"10.0.0.0/8", "fd00::/8"}}
			}
			terms.Organization = "Corp"
		})
		look("root "+string(alg), root.Cert.Raw)
		look("issuing "+string(alg), issuing.Cert.Raw)
		roots, cas = append(roots, root), append(cas, issuing)
	}
	keys := map[string][]crypto.Signer{}
	for _, kind := range KeyTypes {
		for range 3 {
			keys[kind] = append(keys[kind], keyOf(t, kind))
		}
	}
	for _, name := range append(Builtins(), lifecycle.ProfileOCSP) {
		p := Builtin(name)
		if p.ForSSH() {
			continue
		}
		for i := range *zlintRounds {
			ca := cas[0]
			if i%4 == 0 {
				ca = cas[r.IntN(len(cas))] // the slow ones less often
			}
			order, text := randomOrder(t, r, p, keys)
			d, err := ca.Draft(order)
			if err != nil {
				t.Fatalf("%s: %s: %v", name, text, err)
			}
			look(name+": "+text, ca.sign(t, d).Raw)
		}
	}
	for name, text := range zlintProfiles {
		p := profileOf(t, text)
		for range *zlintRounds/4 + 1 {
			order, about := randomOrder(t, r, p, keys)
			ca := cas[r.IntN(len(cas))]
			if order.AllowCA = p.Terms.CA != nil; order.AllowCA {
				ca = roots[r.IntN(len(roots))]
			}
			d, err := ca.Draft(order)
			if err != nil {
				t.Fatalf("%s: %s: %v", name, about, err)
			}
			look(name+": "+about, ca.sign(t, d).Raw)
		}
	}
	cmd := exec.CommandContext(t.Context(), "go", "run", ".")
	cmd.Dir, cmd.Stdin = filepath.Join("..", "..", "integration", "zlint"), &certificates
	if said, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("zlint: %v\n%s", err, said)
	}
}

// randomOrder asks for something that the profile allows.
func randomOrder(t *testing.T, r *rand.Rand, p *Profile, keys map[string][]crypto.Signer) (Order, string) {
	t.Helper()
	kind := p.Terms.Keys[r.IntN(len(p.Terms.Keys))]
	key := keys[kind][r.IntN(len(keys[kind]))]
	word := func() string { return fmt.Sprintf("%c%x", 'a'+rune(r.IntN(26)), r.Uint64()>>uint(r.IntN(60))) }
	var n Names
	for range 1 + r.IntN(4) {
		n.DNS = append(n.DNS, word()+"."+word()+".test")
	}
	for range r.IntN(3) {
		n.IPs = append(n.IPs, fmt.Sprintf("10.%d.%d.%d", r.IntN(256), r.IntN(256), r.IntN(256)), fmt.Sprintf("fd00::%x", 1+r.IntN(0xffff)))
	}
	if r.IntN(2) == 0 {
		n.URIs = append(n.URIs, "spiffe://corp.test/"+word()+"/"+word())
	}
	for range r.IntN(2) {
		n.Emails = append(n.Emails, word()+"@mail.test")
	}
	if p.Name == lifecycle.ProfileOCSP {
		n = Names{}
	}
	cn := ""
	if len(n.DNS) > 0 && len(n.DNS[0]) <= lifecycle.MaxSubjectBytes {
		cn = n.DNS[0]
	}
	ttl := lifecycle.Minute + lifecycle.Milliseconds(r.Int64N(int64(min(p.Terms.MaxValidity, 2*366*lifecycle.Day)-lifecycle.Minute))) // the CA lives for three years
	return Order{Request: &Request{Key: key.Public(), KeyType: kind, SPKI: spkiOf(t, key.Public()), CommonName: cn, Names: n}, Requester: operator,
		Profile: p, Serial: serial(t), Now: now, TTL: ttl}, kind + " " + strings.Join(n.DNS, " ") + " for " + ttl.String()
}
