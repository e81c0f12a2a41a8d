package seriesmodel

import (
	"bytes"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/authority/publish/krl"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/fsmtest/memnet"
	"github.com/chancery-project/chancery/fsm/state"
)

// lifetimes has half minutes, so that no certificate expires at the time of a step. The first two are the
// defaults of the profiles. After one long wait, a certificate with the first can be archived.
var lifetimes = []time.Duration{2*time.Hour + 30*time.Second, 40*time.Hour + 30*time.Second, 100*time.Hour + 30*time.Second}

// A world is a cluster, its clients and the judge.
type world struct {
	*cluster
	judge *judge
	rng   *rand.Rand

	server    *httptest.Server // the leader's API, for the CLI
	tokenFile string

	pairs       map[*key]*keyPair
	files       map[*certificate]*file
	credentials map[*machine]*credentials
	focus       *machine // the subject of most steps, so that its series grow deep

	backup           state.Reader // nil if there is none
	backupCheckpoint checkpoint
	raisedAt         int // the judge's event at which the format was raised
	unreturned       int // certificates that were signed, and that no holder has received yet
	started          time.Time

	listedAsCompromised set // the certificates that were ever listed with keyCompromise

	transcript []string
	reached    map[string]bool
}

type credentials struct {
	token    apiToken
	accounts map[string]*account // by issuer
}

func newWorld(t *testing.T, dir string, seed int) *world {
	w := &world{rng: rand.New(rand.NewPCG(uint64(seed), 0)), started: time.Now(), reached: map[string]bool{}, listedAsCompromised: set{},
		pairs: map[*key]*keyPair{}, files: map[*certificate]*file{}, credentials: map[*machine]*credentials{}}
	s := setup{format: command.MaxFormat, strictIssuance: seed%3 == 0}
	if seed%4 == 0 {
		s.format = command.Format9
	}
	w.cluster = newCluster(t, dir, s)
	w.judge = &judge{now: w.clock.Now, coversSeries: s.format >= command.Format10, reach: w.reach}
	w.logf("format %d, strict issuance: %t", s.format, s.strictIssuance)

	replicasUseSSH := w.chance(20)
	w.addMachine("www1", "www", principals[0], replicasUseSSH)
	w.addMachine("www2", "www", principals[0], replicasUseSSH)
	w.addMachine("ledger", "ledger", pick(w, principals), w.chance(40))
	w.focus = w.judge.machines[0]

	w.tokenFile = w.writeFile("token", []byte(w.admin.secret))
	handler := http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) { w.leader().apiHandler.ServeHTTP(rw, r) })
	w.server = &httptest.Server{Listener: memnet.Listen(), Config: &http.Server{Handler: handler}}
	w.server.Start()
	return w
}

func (w *world) addMachine(name, host, principal string, ssh bool) {
	m := &machine{host: host + ".corp.test", principal: principal, ssh: ssh}
	m.owner = &holder{name: name, machine: m}
	w.judge.machines = append(w.judge.machines, m)
	w.newCredentials(m)
}

func (w *world) newCredentials(m *machine) {
	w.credentials[m] = &credentials{token: w.newToken(m.principal), accounts: map[string]*account{}}
}

func (w *world) accountOf(m *machine, issuer string) *account {
	accounts := w.credentials[m].accounts
	if accounts[issuer] == nil {
		accounts[issuer] = w.newAccount(m.principal, issuer)
	}
	return accounts[issuer]
}

func (w *world) newKey(h *holder) *key {
	k := &key{name: fmt.Sprint("k", len(w.pairs)+1)}
	w.pairs[k] = keyPairFor(h.machine.host, len(w.pairs))
	return k
}

func (w *world) writeFile(name string, content []byte) (path string) {
	path = filepath.Join(w.dir, name)
	check(os.WriteFile(path, content, 0o600))
	return path
}

func (w *world) logf(format string, args ...any) {
	w.transcript = append(w.transcript, fmt.Sprintf("%9s  ", w.offset(w.clock.Now()))+fmt.Sprintf(format, args...))
}

// offset is how the transcript writes a time.
func (w *world) offset(at time.Time) time.Duration { return at.Sub(w.started) }

func (w *world) reach(name string)       { w.reached[name] = true }
func (w *world) chance(percent int) bool { return w.rng.IntN(100) < percent }

func pick[T any](w *world, from []T) T { return from[w.rng.IntN(len(from))] }

func (w *world) pickMachine() *machine {
	if w.chance(55) {
		return w.focus
	}
	return pick(w, w.judge.machines)
}

// pickCertificate returns a matching certificate, most often a valid one, or nil.
func (w *world) pickCertificate(match func(*certificate) bool) *certificate {
	all := w.judge.find(match)
	valid := w.judge.find(func(c *certificate) bool { return match(c) && w.judge.valid(c) })
	switch {
	case len(valid) > 0 && w.chance(45):
		return valid[len(valid)-1]
	case len(valid) > 0 && w.chance(60):
		return pick(w, valid)
	case len(all) > 0:
		return pick(w, all)
	}
	return nil
}

var oidReasonCode = asn1.ObjectIdentifier{2, 5, 29, 21}

// listedReasons returns the reason code of each entry of the next CRLs, by serial number.
func (w *world) listedReasons() map[string]int {
	codes := map[string]int{}
	for _, kid := range w.kids {
		must(w.log.View().EachCRLEntry(kid, func(_, der []byte) bool {
			var entry pkix.RevokedCertificate
			must(asn1.Unmarshal(der, &entry))
			var code asn1.Enumerated
			for _, extension := range entry.Extensions {
				if extension.Id.Equal(oidReasonCode) {
					must(asn1.Unmarshal(extension.Value, &code))
				}
			}
			codes[entry.SerialNumber.Text(16)] = int(code)
			return true
		}))
	}
	return codes
}

// observe reads the status of each unexpired certificate from the entries of the CRLs, and from the KRL.
func (w *world) observe() observation {
	codes := w.listedReasons()
	list := new(krl.List)
	if slices.ContainsFunc(w.judge.machines, func(m *machine) bool { return m.ssh }) {
		list = must(krl.Parse(must(publish.RevocationList(w.log.View(), sshCA))))
	}
	seen := observation{}
	for c, f := range w.files {
		if w.judge.expired(c) {
			continue
		}
		serial, _ := new(big.Int).SetString(f.serial, 16)
		code, listed := codes[serial.Text(16)]
		if f.ssh != nil {
			if !listed { // the entry of a certificate without a record has the shorter number
				code = codes[fmt.Sprintf("%x", f.ssh.Serial)]
			}
			listed = slices.ContainsFunc(list.CAs, func(ca krl.Certificates) bool { return slices.Contains(ca.Serials, f.ssh.Serial) })
			if slices.ContainsFunc(list.Keys, func(key []byte) bool { return bytes.Equal(key, f.ssh.Key.Marshal()) }) {
				seen[c] = revoked
				continue
			}
		}
		switch {
		case !listed:
			seen[c] = good
		case code == reasonCodes[hold]:
			seen[c] = held
		case code == reasonCodes[keyCompromise]:
			seen[c] = revoked
			w.listedAsCompromised[c] = true
		default:
			seen[c] = revoked
		}
	}
	return seen
}

// checkStatuses compares what verifiers see with the judge.
func (w *world) checkStatuses() {
	w.judge.check(w.observe())
	for _, c := range w.judge.certs {
		if w.listedAsCompromised[c] && !c.key.reported {
			broken("reason-is-true", "%s is listed with keyCompromise, and nobody has reported %s", c, c.key.name)
		}
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
