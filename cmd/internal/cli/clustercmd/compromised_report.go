package clustercmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-project/chancery/cmd/internal/cli/cmdutil"
	"github.com/chancery-project/chancery/cmd/internal/cli/output"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// maxPrincipalNames limits the names in one line of text. JSON output lists every token.
const maxPrincipalNames = 10

type actionStatus string

const (
	actionPlanned actionStatus = "planned"
	actionDone    actionStatus = "done"
	actionFailed  actionStatus = "failed"
)

// incidentReport is the output of `node remove --compromised`. Its inventory describes the state
// before the command.
type incidentReport struct {
	Node     string `json:"node"`
	ID       string `json:"id"`
	Plan     bool   `json:"plan"`
	Complete bool   `json:"complete"` // every action succeeded

	Keys         []wire.ExposedKey       `json:"keys"`
	Certificates map[string]int          `json:"certificates"` // by issuer
	Responders   []wire.ExposedResponder `json:"responders"`
	Tokens       []wire.ExposedToken     `json:"tokens"`
	Secrets      []string                `json:"secrets"`

	Actions   []actionResult    `json:"actions"`
	Remaining []wire.ManualStep `json:"remaining"`
	Warnings  []string          `json:"warnings,omitempty"`
}

type actionResult struct {
	Kind        actionKind   `json:"kind"`
	Subject     string       `json:"subject,omitempty"`
	Description string       `json:"description"`
	Status      actionStatus `json:"status"`
	Error       string       `json:"error,omitempty"`
}

func (in *incident) newReport() *incidentReport {
	e := in.exposure
	r := &incidentReport{Node: e.Node.Name, ID: e.Node.ID, Plan: in.s.Bool("plan"), Keys: e.Keys, Certificates: map[string]int{}, Responders: e.Responders,
		Warnings: slices.Clone(in.unlisted),
		Tokens:   e.Tokens, Secrets: []string{"identity key", "CA key", "status key", "OCSP key"}, Actions: []actionResult{}, Remaining: []wire.ManualStep{}}
	for issuer, serials := range in.certificates {
		r.Certificates[issuer] = len(serials)
	}
	if e.GossipKey {
		r.Secrets = append(r.Secrets, "gossip key")
	}
	if e.ACMESecret {
		r.Secrets = append(r.Secrets, "ACME secret")
	}
	return r
}

func (r *incidentReport) add(a action, status actionStatus, err error) {
	result := actionResult{Kind: a.kind, Subject: a.subject, Description: a.description, Status: status}
	if err != nil {
		result.Error = err.Error()
	}
	r.Actions = append(r.Actions, result)
}

// remaining returns what the operator must still do after the actions have succeeded, except for the
// steps that the cluster reports. Its commands use the node's ID, because a replacement may reuse
// the name.
func (in *incident) remaining() (steps []wire.ManualStep) {
	id := lifecycle.NodeID(in.node().ID).Short()
	rerun := "chancery node remove " + id + " --compromised"
	add := func(urgency wire.Urgency, command, format string, args ...any) {
		steps = append(steps, wire.ManualStep{Description: fmt.Sprintf(format, args...), Command: command, Urgency: urgency})
	}
	var issuers, replaced, retired []string
	for _, k := range in.replaceableKeys() {
		switch {
		case k.Issuer:
			issuers = append(issuers, k.Key)
		case slices.Contains(k.Shared, k.Active):
			replaced = append(replaced, k.Key)
		default:
			retired = append(retired, versionList(k.Key, k.Shared))
		}
	}
	if in.s.Bool("replace-shared-keys") {
		if len(replaced) > 0 {
			add(wire.StopSigning, "", "Give verifiers the new public keys of %s, and re-sign what the old ones signed", strings.Join(replaced, ", "))
		}
		if len(retired) > 0 {
			add(wire.StopSigning, "", "Remove the revoked public keys of %s from verifiers, and re-sign what they signed", strings.Join(retired, ", "))
		}
	} else if len(in.replaceableKeys()) > 0 {
		add(wire.StopSigning, rerun+" --replace-shared-keys", "Replace the shared keys, which are still trusted. This invalidates everything that they signed on any node")
	}
	if len(issuers) > 0 {
		add(wire.RestoreService, "", "Renew all certificates of %s with their requesters' credentials once the CA key is replaced. "+
			"The node could record forged ones in any node's name, so their keys alone cannot renew them", strings.Join(issuers, ", "))
	}
	if tokens := in.otherTokens(); len(tokens) > 0 && in.s.Bool("revoke-tokens") {
		add(wire.RestoreService, "chancery token create PRINCIPAL", "Replace the revoked API tokens")
	} else if len(tokens) > 0 {
		add(wire.StopAccess, rerun+" --revoke-tokens", "Revoke the %s that the attacker can still use. Distribute new tokens first; they stay valid", describeTokens(tokens))
	}
	for _, t := range in.exposure.Tokens {
		if t.Own {
			add(wire.StopAccess, "chancery token revoke "+t.ID, "Revoke the token that you are using, once you have another")
		}
		if t.SourceOfOwn && in.s.Bool("revoke-tokens") {
			add(wire.StopAccess, "chancery token revoke "+t.ID+" --compromised", "Revoke what was derived from token %s, which includes the token that you are using "+
				"and those that you created with it. First replace them, using an SSH key or a client certificate", t.ID)
		}
	}
	if count := in.certificateCount(); count > 0 && in.s.Bool("keep-certificates") {
		add(wire.StopAccess, "chancery cert list --node "+id, "Renew the legitimate certificates that the node issued. Then revoke the rest, which the attacker can renew too, with `%s`", rerun)
	} else if (count > 0 || in.node().Status == lifecycle.Removed) && slices.ContainsFunc(in.exposure.Keys, func(k wire.ExposedKey) bool {
		return k.Issuer && !slices.Contains(issuers, k.Key) // the step above covers the others
	}) {
		add(wire.RestoreService, "chancery cert list --status revoked --node "+id, "Issue new certificates to replace those that the node issued")
	}
	return append(steps, in.staleCRLSteps()...)
}

// byUrgency merges the command's steps with the cluster's.
func byUrgency(own, cluster []wire.ManualStep) []wire.ManualStep {
	steps := append([]wire.ManualStep{}, slices.Concat(own, cluster)...)
	slices.SortStableFunc(steps, func(a, b wire.ManualStep) int { return cmp.Compare(a.Urgency, b.Urgency) })
	return steps
}

// staleCRLSteps returns a step for each CA key that only the node held. No other node can sign
// that key's CRL, so it never lists what the command revokes.
func (in *incident) staleCRLSteps() (steps []wire.ManualStep) {
	for _, k := range in.exposure.Keys {
		if !k.Issuer || len(k.KeyPairs) == 0 {
			continue
		}
		advice := "Have verifiers check the whole chain's CRLs or OCSP"
		if k.Root { // no parent can revoke it
			advice = "Do not rely on CRLs until you have replaced the root"
		}
		expiries := in.crlExpiries(k.Key)
		for _, version := range k.KeyPairs {
			until := "it expires"
			if at := expiries[version]; at != 0 {
				if at.Time().Before(time.Now()) {
					continue
				}
				until = output.Time(at)
			}
			steps = append(steps, wire.ManualStep{Urgency: wire.StopAccess, Description: fmt.Sprintf(
				"%s. The last CRL of %s's CA %s/%d stays valid until %s and does not list the certificates that this command revokes",
				advice, in.node().Name, k.Key, version, until)})
		}
	}
	return steps
}

// crlExpiries returns when the last CRL of each of the node's key pairs expires, by version. It
// returns nil if a request fails, because that must not stop the incident response.
func (in *incident) crlExpiries(name string) map[uint64]wire.Time {
	key, err := in.c.Key(in.s.Ctx, name)
	if err != nil {
		return nil
	}
	issuer, err := in.c.Issuer(in.s.Ctx, name)
	if err != nil {
		return nil
	}
	// The issuer identifies nodes only by name, which a replacement may reuse.
	held := map[string]bool{}
	for _, v := range key.Versions {
		for _, i := range v.Instances {
			if i.NodeID == in.node().ID {
				held[string(i.KID)] = true
			}
		}
	}
	expiries := map[uint64]wire.Time{}
	for _, i := range issuer.Instances {
		if held[i.KID] {
			expiries[i.Version] = i.CRLNext
		}
	}
	return expiries
}

func (in *incident) certificateCount() (count int) {
	for _, serials := range in.certificates {
		count += len(serials)
	}
	return count
}

func (r *incidentReport) print(s *cmdutil.Session) error {
	v := r.view()
	v.Summary = s.Summary(r.Node + " as compromised")
	switch {
	case r.Plan:
	case !r.Complete:
		v.Summary.Status, v.Summary.Sentence = output.Failed, "The response to the compromise of node "+r.Node+" is incomplete."
	case len(r.Remaining) > 0:
		v.Summary.Status = output.Warning
		v.Summary.AddSentence(output.Count(len(r.Remaining), "step") + output.Plural(len(r.Remaining), " remains.", " remain."))
	}
	v.Summary.AddRows(v)
	return s.Print(v)
}

func (r *incidentReport) view() output.View {
	v := output.View{Value: r, Names: []string{r.Node}}
	v.AddField("node", fmt.Sprintf("%s (%s)", r.Node, lifecycle.NodeID(r.ID).Short()))
	if r.Plan {
		v.AddField("plan", "nothing was changed")
	}
	var pairs, shared, certificates []string
	for _, k := range r.Keys {
		if len(k.KeyPairs) > 0 {
			pairs = append(pairs, versionList(k.Key, k.KeyPairs))
		}
		if len(k.Shared) > 0 {
			shared = append(shared, versionList(k.Key, k.Shared))
		}
	}
	for _, issuer := range output.SortedKeys(r.Certificates) {
		certificates = append(certificates, fmt.Sprintf("%d issued for %s", r.Certificates[issuer], issuer))
	}
	if len(r.Responders) > 0 {
		certificates = append(certificates, fmt.Sprintf("%d for its OCSP responder", len(r.Responders)))
	}
	v.AddField("key pairs", output.OrDash(strings.Join(pairs, " ")))
	v.AddField("shared keys", output.OrDash(strings.Join(shared, " ")))
	v.AddField("certificates", output.OrDash(strings.Join(certificates, ", ")))
	v.AddField("tokens", describeTokens(r.Tokens))
	v.AddField("secrets", strings.Join(r.Secrets, ", "))
	if len(r.Actions) == 0 {
		v.AddField("actions", "none: an earlier run completed them")
	}
	for _, a := range r.Actions {
		v.AddField(string(a.Status), strings.TrimSuffix(a.Description+": "+a.Error, ": "))
	}
	for _, w := range slices.Compact(slices.Sorted(slices.Values(r.Warnings))) {
		v.AddField("warning", w)
	}
	for _, step := range r.Remaining {
		v.AddField("remaining", strings.TrimSuffix(step.Description+": "+step.Command, ": "))
	}
	return v
}

func versionList(key string, versions []uint64) string {
	numbers := make([]string, len(versions))
	for i, n := range versions {
		numbers[i] = output.Number(n)
	}
	return key + "/" + strings.Join(numbers, ",")
}

func describeTokens(tokens []wire.ExposedToken) string {
	if len(tokens) == 0 {
		return "-"
	}
	principals := map[string]bool{}
	for _, t := range tokens {
		principals[t.Principal] = true
	}
	names := output.SortedKeys(principals)
	if len(names) > maxPrincipalNames {
		names = append(names[:maxPrincipalNames], fmt.Sprintf("and %d more", len(names)-maxPrincipalNames))
	}
	return fmt.Sprintf("%s (%s)", output.Count(len(tokens), "API token"), strings.Join(names, ", "))
}
