//go:build !clientonly && !windows

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
	"golang.org/x/crypto/acme"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// A prediction is what a reader of a plan expects to observe after the command.
type prediction struct {
	ts     *testscript.TestScript
	before *observation
	op     wire.Operation // if the plan is one

	facts         facts
	checks        []func(after *observation) // for statements that are no facts
	needsApproval bool
	delayed       bool // the leader completes the change after the command has returned
}

func (p *prediction) read(line []string, plan []byte) {
	switch {
	case line[1] == "apply":
		p.readApply(plan)
	case line[2] == "reprovision":
		p.readReprovision(plan)
	case slices.Contains(line, "--compromised"):
		p.readIncident(plan)
	case strings.Contains(string(plan), `"sample"`):
		p.readBulk(line, plan)
	default:
		p.readOperation(plan)
	}
}

func (p *prediction) readOperation(plan []byte) {
	p.ts.Check(json.Unmarshal(plan, &p.op))
	p.needsApproval = p.op.NeedsApproval
	for _, c := range p.op.Revoked {
		p.revokeCertificates(p.op.Reason, append(c.AlsoRevoked, c.Serial))
	}
	p.revokeCertificates(p.op.Reason, p.op.AlsoRevoked)
	p.readEffects(p.op.Effects)
	p.readLoss(p.op.Loss)
	if live := p.op.LiveCertificates; live != nil {
		p.expectCount("live certificates", live.X509+live.SSH, func(c *wire.Certificate) bool { return c.Requester == p.op.Subject && c.Unrevoked() })
	}
}

// readEffects fails for a sentence that it does not know, so that none goes unchecked.
func (p *prediction) readEffects(effects []string) {
	for _, text := range effects {
		known := false
		for pattern, predict := range sentences {
			if m := regexp.MustCompile("^" + pattern + "$").FindStringSubmatch(text); m != nil {
				known = true
				predict(p, m)
			}
		}
		if !known {
			p.ts.Fatalf("cannot check the effect %q", text)
		}
	}
}

// sentences translates the effects of plans and proposals.
var sentences = map[string]func(p *prediction, m []string){
	`versions \[(.*)\] of (\S+) would (?:become|stay) (\S+)( and stop signing)?`: func(p *prediction, m []string) {
		for n := range strings.FieldsSeq(m[1]) {
			p.setState(m[2], n, m[3])
			if signed := p.before.facts["state of "+m[2]+"/"+n] == "active"; signed != (m[4] != "") {
				p.ts.Fatalf("%q, but version %s signed: %t", m[0], n, signed)
			}
		}
	},
	`the (?:key pair|copy) of (\S+ on \S+) would be revoked`: func(p *prediction, m []string) { p.facts.set(true, "%s is revoked", m[1]) },
	`(\d+) of (\d+) public keys of (\S+) would leave the JWKS at once`: func(p *prediction, m []string) {
		p.facts.set(must(strconv.Atoi(m[2]))(p.ts)-must(strconv.Atoi(m[1]))(p.ts), "public keys of %s", m[3])
	},
	`(\S+) would leave the JWKS at once: .*`: func(p *prediction, m []string) {
		p.facts.set(0, "public keys of %s", m[1])
		p.delayed = true
	},
	`(.*) would keep signing with ((\S+)/\d+)`: func(p *prediction, m []string) {
		want := strings.Split(m[2]+" on "+strings.ReplaceAll(m[1], ", ", ","+m[2]+" on "), ",")
		p.checks = append(p.checks, func(after *observation) {
			if got := signers(after.keys[m[3]]); !slices.Equal(got, want) {
				p.ts.Fatalf("the signers are %v, want %v", got, want)
			}
		})
	},
	`nothing would sign for (\S+) until .*`:              func(p *prediction, m []string) { p.setSigns(m[1], false) },
	`no node would sign with (.*)`:                       func(p *prediction, m []string) { p.setSigns(m[1], false) },
	`other nodes would keep signing with ([^/]*)`:        func(p *prediction, m []string) { p.setSigns(m[1], true) },
	`the rotation of (\S+) would be paused`:              func(p *prediction, m []string) { p.facts.set(true, "rotation of %s is paused", m[1]) },
	`(\S+)/(\d+) would never sign`:                       func(p *prediction, m []string) { p.setState(m[1], m[2], "deactivated") },
	`(\S+)/(\d+) would become (\S+), and would not sign`: func(p *prediction, m []string) { p.setState(m[1], m[2], m[3]) },
	`(\S+)/(\d+) would sign again`: func(p *prediction, m []string) {
		p.setState(m[1], m[2], "active")
		p.setSigns(m[1], true)
	},
	`version \[(\d+)\] of (\S+) would sign from now on`:       func(p *prediction, m []string) { p.setState(m[2], m[1], "active") },
	`version (\d+) would stop signing, and still be verified`: func(p *prediction, m []string) { p.setState(p.op.Key, m[1], "deactivated") },
	`(.*) would each make a key pair for version (\d+); .* signs at once, .*`: func(p *prediction, m []string) {
		p.addVersion(p.op.Key, m[2], "active", strings.Split(m[1], ", "))
		p.setSigns(p.op.Key, true)
	},
	`the holders that respond would share one new key pair for version (\d+), .* signs at once, .*`: func(p *prediction, m []string) {
		p.addVersion(p.op.Key, m[1], "active", p.members())
		p.facts.set(1, "public keys of %s/%s", p.op.Key, m[1])
		p.setSigns(p.op.Key, true)
	},
	`the private keys of version \[(\d+)\] of (\S+) would be (erased|kept).*`: func(p *prediction, m []string) {
		p.facts.set(m[3] == "erased", "erasure of %s/%s is scheduled", m[2], m[1])
	},
	`the request to share (\S+) with (\S+) would be cancelled`: func(p *prediction, m []string) { p.facts.set("", "%s requests %s", m[2], m[1]) },

	`(\d+) of \d+ selected certificates would be (revoked|put on hold)`: func(p *prediction, m []string) {
		p.expectCount("changed certificates", must(strconv.Atoi(m[1]))(p.ts), func(c *wire.Certificate) bool {
			selected := slices.ContainsFunc(p.op.Revoked, func(r wire.RevokedCertificate) bool { return r.Serial == c.Serial })
			return selected && revocationStatus(c) != p.before.facts["certificate "+c.Serial] && (c.Status == wire.CertificateOnHold) == (m[2] == "put on hold")
		})
	},
	`certificate (\S+) would not change: .*`:                   func(p *prediction, m []string) { delete(p.facts, "certificate "+m[1]) },
	`the (\d+) revocations of CRL \d+ would be added to (\S+)`: func(p *prediction, m []string) { p.facts.set(m[1], "imported revocations of %s", m[2]) },
	`profile (\S+) would end: .*`:                              func(p *prediction, m []string) { p.facts.set("", "profiles.%s", m[1]) },
	`the ACME secret would be replaced, .* bindings would (stay valid|become invalid)`: func(p *prediction, m []string) {
		p.checks = append(p.checks, func(*observation) {
			if err := registerAccount(p.ts); (err == nil) != (m[1] == "stay valid") || err != nil && !errors.As(err, new(*acme.Error)) {
				p.ts.Fatalf("%q, but registering returned %v", m[0], err)
			}
		})
	},

	`(\S+) would be nobody from then on: .*`: func(p *prediction, m []string) { p.revokePrincipal(m[1]) },
	`nothing would wait for consumer (\S+) any more, .* its principal and tokens end, .*`: func(p *prediction, m []string) {
		p.facts.set("", "consumer %s", m[1])
		p.revokePrincipal(m[1])
	},
	`(\S+) could log in only with single sign-on, and its API tokens .*`: func(p *prediction, m []string) {
		p.facts.set(true, "%s is limited to single sign-on", m[1])
		p.revokeTokens(m[1])
	},
	`(\S+) would have the roles (.*), now .*`:                func(p *prediction, m []string) { p.facts.set(strings.TrimPrefix(m[2], "none"), "roles of %s", m[1]) },
	`(\S+) would lose the (.*)`:                              func(p *prediction, m []string) { p.facts.set("", "%s has the %s", m[1], m[2]) },
	`(\S+) would get the (.*)`:                               func(p *prediction, m []string) { p.facts.set(true, "%s has the %s", m[1], m[2]) },
	`(?:token|ACME account) (\S+) of \S+ would be revoked.*`: func(p *prediction, m []string) { p.facts.set(true, "token %s is revoked", m[1]) },
	`identity provider (\S+) would be removed, .*`:           func(p *prediction, m []string) { p.facts.set("", "idps.%s", m[1]) },
	`proposal (\S+) would be (rejected|withdrawn)`:           func(p *prediction, m []string) { p.facts.set(m[2], "proposal %s", m[1]) },

	`node (\S+) would be (quarantined|drained|removed) .*`: func(p *prediction, m []string) { p.facts.set(m[2], "node %s", m[1]) },
	`node (\S+) would lose its vote, and stay a member`:    func(p *prediction, m []string) { p.facts.set(false, "node %s votes", m[1]) },
	`node (\S+) would return to service`:                   func(p *prediction, m []string) { p.facts.set(lifecycle.Member, "node %s", m[1]) },

	`while (\S+) is stopped, the quorum has no spare voter, .* \((\d+) of (\d+) voters available, (\d+) needed\)`: func(p *prediction, m []string) {
		p.checks = append(p.checks, func(after *observation) {
			var voters, others int
			for _, n := range after.nodes {
				if !slices.Contains(n.Roles, "voter") {
					continue
				}
				voters++
				if n.Name != m[1] {
					others++
				}
			}
			if want := []string{strconv.Itoa(others), strconv.Itoa(voters), strconv.Itoa(voters/2 + 1)}; !slices.Equal(m[2:], want) {
				p.ts.Fatalf("the plan counts %q voters, want %q", m[2:], want)
			}
		})
	},

	// Without a prediction, a fact must stay the same.
	`no public key of \S+ would leave the JWKS now|\S+ would pass its gate only after the rotation is resumed`: func(*prediction, []string) {},

	// These describe the present, or what happens long after the command.
	`it would wait for people: .*|node \S+ holds \d+ instances .*|only \S+ can renew its CRL .*`:           func(*prediction, []string) {},
	`caches would have let go .*|verifiers would accept nothing .*|its verify window would have lasted .*`: func(*prediction, []string) {},
}

func (p *prediction) setSigns(keys string, signs bool) {
	for key := range strings.SplitSeq(keys, ", ") {
		p.facts.set(signs, "%s signs", key)
	}
}

func (p *prediction) setState(key, version, state string) {
	p.facts.set(state, "state of %s/%s", key, version)
	for _, v := range p.before.keys[key].Versions {
		for _, i := range v.Instances {
			if state == "compromised" && fmt.Sprint(v.Version) == version {
				p.facts.set(true, "%s/%s on %s is revoked", key, version, i.Node)
			}
		}
	}
}

// addVersion predicts a version with one key pair on each of the nodes.
func (p *prediction) addVersion(key, version, state string, nodes []string) {
	p.delayed = true
	p.setState(key, version, state)
	p.facts.set(false, "erasure of %s/%s is scheduled", key, version)
	p.facts.set(len(nodes), "public keys of %s/%s", key, version)
	for _, n := range nodes {
		p.facts.set(false, "%s/%s on %s is revoked", key, version, n)
	}
}

func (p *prediction) revokePrincipal(name string) {
	p.facts.set(true, "%s is revoked", name)
	p.revokeTokens(name)
}

func (p *prediction) revokeTokens(name string) {
	for _, t := range p.before.tokens {
		if t.Principal == name {
			p.facts.set(true, "token %s is revoked", t.ID)
		}
	}
}

func (p *prediction) revokeCertificates(reason lifecycle.Reason, serials []string) {
	status := "revoked"
	if reason == lifecycle.CertificateHold {
		status = wire.CertificateOnHold
	}
	for _, serial := range serials {
		p.facts.set(status, "certificate %s", serial)
	}
}

func countCertificates(s *observation, match func(*wire.Certificate) bool) (n int) {
	for i := range s.certs {
		if match(&s.certs[i]) {
			n++
		}
	}
	return n
}

func (p *prediction) expectCount(what string, want int, match func(*wire.Certificate) bool) {
	p.checks = append(p.checks, func(after *observation) {
		if got := countCertificates(after, match); got != want {
			p.ts.Fatalf("%s: got %d, the plan has %d", what, got, want)
		}
	})
}

// checkCounts compares a blast radius with the use of the key pairs that the command has affected.
// planned is the cluster right after the plan.
func (p *prediction) checkCounts(signatures map[string]uint64, planned, after *observation) {
	radius, k := p.op.BlastRadius, after.keys[p.op.Key]
	if radius == nil || k == nil {
		return
	}
	var signed uint64
	affected := map[string]bool{} // by kid and node
	for _, v := range k.Versions {
		for _, i := range v.Instances {
			pair := fmt.Sprintf("%s/%d on %s", k.Name, v.Version, i.Node)
			if p.facts[fmt.Sprintf("state of %s/%d", k.Name, v.Version)] != "" || p.facts[pair+" is revoked"] != "" {
				signed += signatures[pair]
				affected[string(i.KID)+i.Node] = true
			}
		}
	}
	// The leader learns of other nodes' signatures with a delay, so it may count fewer.
	if k.Purpose == lifecycle.ForArtifact && radius.SignaturesSince > signed {
		p.ts.Fatalf("the plan counts %d signatures, the affected key pairs made %d", radius.SignaturesSince, signed)
	}
	// Responder certificates can be issued between the two observations.
	valid := func(c *wire.Certificate) bool {
		return affected[c.IssuerKID+c.IssuerNode] && (c.Unrevoked() || c.Status == wire.CertificateOnHold)
	}
	if first, last := countCertificates(p.before, valid), countCertificates(planned, valid); radius.Certificates < min(first, last) || radius.Certificates > max(first, last) {
		p.ts.Fatalf("the plan counts %d certificates, the affected key pairs signed %d", radius.Certificates, last)
	}
}

func (p *prediction) readLoss(l *wire.Loss) {
	if l == nil {
		return
	}
	for _, k := range l.Keys {
		p.setSigns(k.Key, false)
	}
}

func (p *prediction) readBulk(line []string, plan []byte) {
	var b struct {
		Count       int
		Sample      []string
		AlsoRevoked []string `json:"also_revoked"`
	}
	p.ts.Check(json.Unmarshal(plan, &b))
	if b.Count != len(b.Sample) {
		p.ts.Fatalf("the plan counts %d certificates and lists %d", b.Count, len(b.Sample))
	}
	for _, c := range b.Sample {
		b.AlsoRevoked = append(b.AlsoRevoked, strings.Fields(c)[0])
	}
	p.revokeCertificates(lifecycle.Reason(line[slices.Index(line, "--reason")+1]), b.AlsoRevoked)
}

func (p *prediction) members() (names []string) {
	for _, n := range p.before.nodes {
		if n.Status == lifecycle.Member {
			names = append(names, n.Name)
		}
	}
	return names
}

func (p *prediction) readReprovision(plan []byte) {
	var r wire.Reprovisioned
	p.ts.Check(json.Unmarshal(plan, &r))
	for _, k := range r.Keys {
		for _, n := range k.Gone {
			p.facts.set(true, "%s/%d on %s is revoked", k.Key, n, r.Node)
		}
		if k.NewVersion != 0 {
			p.addVersion(k.Key, fmt.Sprint(k.NewVersion), "pre-activation", p.members())
		}
	}
	p.readLoss(r.Loss)
}

func (p *prediction) readApply(plan []byte) {
	var a struct {
		Changes []struct {
			Action, Table, Name string
			Fields              []struct {
				Field string
				New   []string
			}
		}
		Warnings []string
	}
	p.ts.Check(json.Unmarshal(plan, &a))
	p.needsApproval = slices.ContainsFunc(a.Warnings, func(w string) bool { return strings.HasSuffix(w, "would need approval") })
	for _, c := range a.Changes {
		if c.Action == "delete" {
			p.facts.set("", "%s.%s", c.Table, c.Name)
		}
		for _, f := range c.Fields {
			p.facts.set(strings.Join(f.New, " "), "%s of %s", f.Field, c.Name)
		}
	}
}

var (
	revokedKeyPairs  = regexp.MustCompile(`^revoke \S+ (key pair|copy) of \S+/(\S+)$`)
	revokedSharedKey = regexp.MustCompile(`^revoke shared key \S+/(\S+) on every node(, and generate a new version)?$`)
)

// readIncident reads the plan of node remove --compromised.
func (p *prediction) readIncident(plan []byte) {
	var r struct {
		Node         string
		Certificates map[string]int
		Tokens       []wire.ExposedToken
		Actions      []struct{ Kind, Subject, Description string }
	}
	p.ts.Check(json.Unmarshal(plan, &r))
	for _, a := range r.Actions {
		switch a.Kind {
		case "remove_node":
			p.facts.set(lifecycle.Removed, "node %s", r.Node)
		case "revoke_key_pairs":
			m := revokedKeyPairs.FindStringSubmatch(a.Description)
			for n := range strings.SplitSeq(m[2], ",") {
				p.revokeExposed(a.Subject+"/"+n, r.Node, m[1] == "key pair")
			}
		case "revoke_certificates":
			issued := func(c *wire.Certificate) bool {
				return c.Issuer == a.Subject && c.IssuerNode == r.Node && !maintained(c) && p.before.facts["certificate "+c.Serial] != "revoked"
			}
			p.expectCount("certificates of the node", r.Certificates[a.Subject], issued)
			for _, c := range p.before.certs {
				if issued(&c) {
					p.revokeCertificates(lifecycle.PrivilegeWithdrawn, []string{c.Serial})
				}
			}
		case "replace_shared_key":
			k := p.before.keys[a.Subject]
			m := revokedSharedKey.FindStringSubmatch(a.Description)
			for old := range strings.SplitSeq(m[1], ",") {
				p.setState(k.Name, old, "compromised")
				p.facts.set(0, "public keys of %s/%s", k.Name, old)
			}
			if m[2] != "" {
				p.addVersion(k.Name, fmt.Sprint(k.ActiveVersion+1), "active", p.members())
			}
		case "revoke_tokens":
			for _, t := range r.Tokens {
				p.facts.set(true, "token %s is revoked", t.ID)
			}
		}
	}
}

// revokeExposed predicts that a node's key pair is revoked, and leaves the JWKS unless it is shared.
func (p *prediction) revokeExposed(version, node string, unique bool) {
	p.facts.set(true, "%s on %s is revoked", version, node)
	if n := must(strconv.Atoi(p.before.facts["public keys of "+version]))(p.ts); unique && n > 0 {
		p.facts.set(n-1, "public keys of %s", version)
	}
}
