package issuing

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest/testenv"
	"github.com/chancery-project/chancery/fsm/ledger/ledgertest"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// krlVerifier runs ssh-keygen and git against a fixture's revocation lists.
type krlVerifier struct {
	*fixture
	dir   string
	cache publish.Cache
}

func newKRLVerifier(t *testing.T, format uint64) *krlVerifier {
	return &krlVerifier{fixture: buildSSHTenants(t, format), dir: t.TempDir()}
}

func (v *krlVerifier) write(name string, data []byte) {
	v.t.Helper()
	if err := os.WriteFile(filepath.Join(v.dir, name), data, 0o600); err != nil {
		v.t.Fatal(err)
	}
}

// run asserts that a shell command prints want, and returns its output.
func (v *krlVerifier) run(script, want string) []byte {
	v.t.Helper()
	testenv.Tool(v.t, "ssh-keygen")
	testenv.Tool(v.t, "git")
	cmd := exec.CommandContext(v.t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Env = v.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + v.dir, "GIT_CONFIG_NOSYSTEM=1", "TZ=UTC"}
	out, err := cmd.CombinedOutput()
	if !strings.Contains(string(out), want) {
		v.t.Fatalf("%s: got %q, %v; want %q", script, out, err, want)
	}
	return out
}

// expect writes the current KRL of a CA key and asserts ssh-keygen's verdict on key.
func (v *krlVerifier) expect(ca lifecycle.KeyID, key ssh.PublicKey, verdict string) {
	v.t.Helper()
	list, err := v.cache.RevocationList(v.ledger.View(), ca)
	if err != nil {
		v.t.Fatal(err)
	}
	v.write("krl", list)
	v.write("query.pub", ssh.MarshalAuthorizedKey(key))
	v.run("ssh-keygen -Q -f krl query.pub", ": "+verdict+"\n")
}

// expireAndPrune lets all certificates expire and runs the sweeper.
func (v *krlVerifier) expireAndPrune() {
	v.t.Helper()
	v.ledger.Pass(v.t, 72*time.Hour)
	due, err := Due(v.ledger.View(), v.ledger.Clock().At(), true)
	if err != nil {
		v.t.Fatal(err)
	}
	for _, body := range due {
		v.system(body)
	}
}

func TestGitRejectsBackdatedCommitAfterCompromise(t *testing.T) {
	for _, tc := range []struct{ reporter, bareKey, otherCA string }{{"alice", "ok", "REVOKED"}, {"ops", "REVOKED", "ok"}, {ledgertest.Admin, "REVOKED", "REVOKED"}} {
		t.Run(tc.reporter, func(t *testing.T) {
			v := newKRLVerifier(t, command.Format9)
			key, _, _, _, err := ssh.ParseAuthorizedKey(v.run("ssh-keygen -q -t ed25519 -N '' -f id; cat id.pub", "ssh-ed25519"))
			if err != nil {
				t.Fatal(err)
			}
			sign := func(principal, ca string) *ssh.Certificate { return parseSSH(t, v.mustSignSSH(principal, ca, key).DER) }
			older, bobs, elsewhere := sign("alice", "people"), sign("bob", "people"), sign("alice", "hosts")
			reported := v.mustSignSSH("alice", "people", key)
			v.write("id-cert.pub", ssh.MarshalAuthorizedKey(older))
			v.write("signers", append([]byte("* cert-authority "), ssh.MarshalAuthorizedKey(older.SignatureKey)...))
			const git = "git -c user.name=a -c user.email=a@example.com -c gpg.format=ssh -c user.signingKey=id-cert.pub -c gpg.ssh.allowedSignersFile=signers -c gpg.ssh.revocationFile=krl "
			v.run("git init -q; GIT_COMMITTER_DATE="+v.ledger.Clock().Now().Format(time.RFC3339)+" "+git+"commit -S --allow-empty -m backdated", "backdated")
			v.expireAndPrune()
			v.expect("people", older, "ok")
			v.run(git+"verify-commit HEAD && echo accepted", "accepted")

			v.revokeAs(tc.reporter, lifecycle.Superseded, state.CertificateExpired, reported)
			v.revokeAs(tc.reporter, lifecycle.KeyCompromise, "", reported)
			v.expireAndPrune()
			v.expect("people", older, "REVOKED")
			v.run(git+"verify-commit HEAD || echo rejected", "rejected")
			v.expect("people", key, tc.bareKey)
			v.expect("people", bobs, tc.bareKey)
			v.expect("hosts", elsewhere, tc.otherCA)
			_, err = v.signSSH("alice", "people", key)
			code(t, err, string(state.KeyCompromised))
		})
	}
}

func TestPrunedSSHCertificateReturnsToKRL(t *testing.T) {
	v := newKRLVerifier(t, command.Format9)
	cert := v.mustSignSSH("alice", "people", subjectKey(t))
	v.revokeAs("alice", lifecycle.Superseded, "", cert)
	v.expireAndPrune()
	v.expect("people", parseSSH(t, cert.DER), "ok")
	v.revokeAs("alice", lifecycle.KeyCompromise, "", cert)
	v.expect("people", parseSSH(t, cert.DER), "REVOKED")
	if n := v.ledger.View().CertTally(v.storedCert(cert).IssuerKID); n.OnCRL != 1 || n.Revoked != 1 {
		t.Errorf("counts are %+v", n)
	}
}

func TestKRLDoesNotListCAKeyAsSubject(t *testing.T) {
	v := newKRLVerifier(t, command.Format9)
	bobs := parseSSH(t, v.mustSignSSH("bob", "people", subjectKey(t)).DER)
	cert := v.mustSignSSH("alice", "people", bobs.SignatureKey)
	v.revokeAs(ledgertest.Admin, lifecycle.KeyCompromise, "", cert)
	v.expect("people", parseSSH(t, cert.DER), "REVOKED")
	v.expect("people", bobs, "ok")
}

func TestKRLKeepsCompromiseFromFormat4(t *testing.T) {
	v, key := newKRLVerifier(t, command.Format4), subjectKey(t)
	cert := v.mustSignSSH("alice", "people", key)
	v.ledger.Must(t, &command.RevokeCertificates{Items: []command.RevokeItem{{Serial: cert.Serial, Reason: lifecycle.KeyCompromise}}})
	v.ledger.Pass(t, 72*time.Hour)
	v.expect("people", parseSSH(t, cert.DER), "REVOKED")
	v.expect("people", key, "ok")                                             // a signer may have made such a report
	v.system(&command.PruneRevoked{Serials: []lifecycle.Serial{cert.Serial}}) // an older leader's entry keeps its outcome

	v.ledger.Must(t, &command.RaiseFormat{Format: command.Format9})
	v.revokeAs(ledgertest.Admin, lifecycle.KeyCompromise, "", cert)
	v.ledger.Must(t, &command.Revoke{Key: "people", Versions: []uint64{1}, Reason: lifecycle.Superseded})
	v.expect("people", key, "REVOKED") // outlives the CA version
}
