package report

import (
	"fmt"
	"slices"

	"github.com/chancery-project/chancery/authority/access"
	"github.com/chancery-project/chancery/authority/hsm"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// Kinds of dependents.
const (
	DependentConsumer = "consumer"    // a registered verifier
	DependentCaller   = "caller"      // a principal that may sign with the key
	DependentCerts    = "certificate" // certificates that the key has signed
	DependentStamps   = "timestamp"   // timestamps that the key has signed
)

// Dependent is somebody or something that the end of a key would affect.
type Dependent struct {
	Kind       string
	Name       string
	Class      string // the class of a consumer, the kind of a caller
	Owner      string
	Contact    string
	Expect     int // consumer: instances that must confirm
	Have       int // consumer: number of these with a valid confirmation
	Count      uint64
	LastSeenAt lifecycle.Instant // consumer: its last confirmation for the key
	Effect     string            // the effect if the key ended now
	Findings   []Finding
}

// Instance returns the findings about one key pair.
func Instance(v *lifecycle.Version, i *lifecycle.Instance) (out []Finding) {
	name := string(i.Key)
	if v.State == lifecycle.Destroyed || i.IsErased() {
		return nil
	}
	known := false
	for _, a := range i.Attributes {
		switch a {
		case "CKA_EXTRACTABLE=true", hsm.WrappableAttribute:
			out, known = append(out, finding(Extractable, fmt.Sprintf("the private key of %s version %d can be taken out of its key store (%s)", name, v.Number, i.Driver), "chancery key rotate "+name)), true
		case "CKA_EXTRACTABLE=false":
			known = true
		}
	}
	if !known && i.Condition == lifecycle.Ready {
		out = append(out, finding(AttributesUnknown, fmt.Sprintf("the key store of %s version %d did not report CKA_EXTRACTABLE", name, v.Number), "chancery keystore check"))
	}
	if i.Condition == lifecycle.Lost {
		out = append(out, finding(InstanceLost, "the node does not find its key pair any more: "+i.Detail, "chancery key show "+name))
	}
	return out
}

// Dependents returns what depends on a key: its verifiers, its signers, and the certificates
// and timestamps that it has signed.
func Dependents(v *state.View, k *lifecycle.Key, now lifecycle.Instant) (out []Dependent) {
	for _, c := range v.ConsumersOf(k.ID) {
		out = append(out, consumer(v, k, c, now))
	}
	for _, below := range v.IssuersBelow(k.ID) {
		for _, c := range v.ConsumersOf(below) {
			if !slices.ContainsFunc(out, func(d Dependent) bool { return d.Name == c.Name }) {
				d := consumer(v, v.Key(below), c, now)
				d.Effect = fmt.Sprintf("it verifies the certificates of %s, which is below %s", below, k.ID)
				out = append(out, d)
			}
		}
	}
	for _, p := range v.Principals() {
		if d, may := caller(k, p); may {
			out = append(out, d)
		}
	}
	valid, countErr := countSigned(v, k, now)
	for _, ver := range v.Versions(k.ID) {
		for _, i := range v.PublicKeys(ver) {
			if t := v.CertTally(i.KID); t.Issued > t.Revoked || valid[i.KID] > 0 {
				d := Dependent{Kind: DependentCerts, Name: i.KID, Count: valid[i.KID]}
				switch {
				case countErr != nil:
					d.Count = max(d.Count, t.Issued-min(t.Issued, t.Revoked))
					d.Effect = fmt.Sprintf("%d certificates were issued and not revoked; some may have expired", d.Count)
				case t.Issued > t.Revoked+d.Count:
					d.Effect = fmt.Sprintf("%d certificates were issued and not revoked, besides those that have expired", d.Count)
				default:
					d.Effect = fmt.Sprintf("%d certificates were issued and not revoked", d.Count)
				}
				out = append(out, d)
			}
			if t := v.CertTally(i.KID); t.HasUnstored(now) {
				out = append(out, Dependent{Kind: DependentCerts, Name: i.KID, Class: "unstored", Effect: fmt.Sprintf("an unknown number of unstored certificates may be valid until %s", t.UnstoredUntil)})
			}
		}
		for _, i := range v.Instances(k.ID, ver.Number) {
			if t := v.Tally(k.ID, ver.Number, i.Node); k.Purpose == lifecycle.ForTimestamp && t != nil && t.Released > 0 {
				out = append(out, Dependent{Kind: DependentStamps, Name: i.KID, Count: t.Released, Effect: fmt.Sprintf("%d timestamps were made", t.Released)})
			}
		}
	}
	return out
}

func consumer(v *state.View, k *lifecycle.Key, c *lifecycle.Consumer, now lifecycle.Instant) Dependent {
	d := Dependent{Kind: DependentConsumer, Name: c.Name, Class: string(c.Class), Owner: c.Owner, Contact: c.Contact, Expect: c.Expect}
	known := false
	for _, r := range v.ConfirmationsOf(c.Name, k.ID) {
		known, d.LastSeenAt = true, max(d.LastSeenAt, r.At)
		if r.Standing(now) {
			d.Have++
		}
	}
	d.Effect = "it would refuse what the key signed, once it has loaded a trust set without it"
	if c.Class == lifecycle.Required {
		d.Effect += "; rotations wait for it"
	}
	if c.Class == lifecycle.Required && d.Have < d.Expect {
		message := fmt.Sprintf("%d of %d instances of %s have a confirmation that stands", d.Have, d.Expect, c.Name)
		if !known {
			message = c.Name + " has never confirmed what it trusts"
		}
		d.Findings = append(d.Findings, finding(ConfirmationLapsed, message, "chancery consumer show "+c.Name))
	}
	return d
}

func caller(k *lifecycle.Key, p *lifecycle.Principal) (Dependent, bool) {
	if !access.DecideSign(p, k.ID, k).Allowed {
		return Dependent{}, false
	}
	d := Dependent{Kind: DependentCaller, Name: p.Name, Class: string(p.Kind), Effect: "it could not sign any more"}
	if p.Kind == lifecycle.Person {
		d.Findings = append(d.Findings, finding(HumanCaller, p.Name+" is a person and may sign with "+string(k.ID), "chancery principal show "+p.Name))
	}
	if len(k.Policy.AllowedCallers) == 0 {
		d.Findings = append(d.Findings, finding(AnyCaller, "the policy of "+string(k.ID)+" names no callers: a role on a pattern that matches its name is enough", "chancery key policy set "+string(k.ID)))
	}
	return d, true
}
