package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/chancery-project/chancery/authority"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/fsm/command"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
)

// effects describes in sentences what a planned change would do. v is the state before it.
func effects(v *state.View, a requested, body command.Body, o state.Outcome) []string {
	var out []string
	say := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	id := lifecycle.KeyID(a.key)
	k := v.Key(id)
	signers := strings.Join(signingNodes(v), ", ")
	if custodyEffects(say, v, k, body) {
		bodyEffects(say, v, body)
		return out
	}
	switch a.kind {
	case command.KindCreateKey, command.KindCreateIssuer:
		if holder := soleHolder(body); holder != "" {
			say("key %s would be made; %s would make its only key pair", a.key, nodeName(v, holder))
		} else {
			say("key %s would be made; %s would each make a key pair for version 1", a.key, signers)
		}
		say("version 1 would sign as soon as its instances are ready")
	case command.KindPrepareVersion:
		say("%s would each make a key pair for the next version of %s", signers, a.key)
		if k != nil {
			say("it would be published when ready, and sign %s later at the earliest", k.Policy.Lead)
		}
	case command.KindActivateVersion:
		say("version %v of %s would sign from now on", o.Versions, a.key)
		if k != nil && k.Active != 0 {
			say("version %d would stop signing, and still be verified", k.Active)
		}
	case command.KindReplace:
		replaceEffects(say, v, k, a, o)
	case command.KindSetNodeStatus, command.KindSetNodeRoles:
		nodeEffects(say, v, a, body)
	case command.KindPauseRotation:
		say("no version of %s would be prepared, published, activated or withdrawn until somebody resumes its rotation", a.key)
	case command.KindResumeRotation:
		resumeEffects(say, v, k)
	case command.KindSkipGate:
		skipEffects(say, v, k, o.Versions)
	case command.KindRollBack:
		say("%s would never sign", versionsText(a.key, o.Versions))
	case command.KindRevokeCertificates:
		if c, ok := body.(*command.RevokeCertificates); ok {
			certRevocationEffects(say, c, a.reason, o)
		}
	case command.KindRevokePrincipal:
		say("%s would be nobody from then on: its tokens end, its certificates and SSH keys no longer log in to this cluster, and the name never comes back", a.subject)
	}
	bodyEffects(say, v, body)
	return out
}

// orAccepted returns effects, or a general sentence if there are none.
func orAccepted(effects []string, verb string) []string {
	if len(effects) == 0 {
		return []string{verb + " would be accepted"}
	}
	return effects
}

// soleHolder returns the node that holds the only key pair of a new key, "" if all signing nodes
// get one.
func soleHolder(body command.Body) lifecycle.NodeID {
	switch c := body.(type) {
	case *command.CreateKey:
		return c.Node
	case *command.CreateIssuer:
		return c.Key.Node
	}
	return ""
}

// bodyEffects describes what a change would replace, field by field.
func bodyEffects(say func(string, ...any), v *state.View, body command.Body) {
	switch c := body.(type) {
	case *command.ScheduleDestroy:
		if c.Cancel {
			say("the private keys of version [%d] of %s would be kept: their erasure would be cancelled", c.Version, c.Key)
		} else {
			say("the private keys of version [%d] of %s would be erased after the waiting period", c.Version, c.Key)
		}
	case *command.ResumeVersion:
		if ver := v.Version(c.Key, c.Version); ver != nil && ver.State == lifecycle.Suspended && !ver.SuspendedFrom.MaySign() {
			say("%s/%d would become %s, and would not sign", c.Key, c.Version, ver.SuspendedFrom)
		} else {
			say("%s/%d would sign again", c.Key, c.Version)
		}
	case *command.CrossSignRoot:
		say("%s would certify the root %s, and new chains below %[2]s would include that certificate", c.By, c.Issuer)
	case *command.MoveIssuer:
		say("%s would certify the existing keys of %s", c.Parent, c.Issuer)
	case *command.AuthorizeImport:
		certificates, _ := c.Summary()
		say("%d certificates could be imported into %s, and OCSP would report those that are not revoked as good", certificates, c.Issuer)
	case *command.ImportCRL:
		say("the %d revocations of CRL %d would be added to %s", c.CRL.Entries, c.CRL.Number, c.Issuer)
	case *command.SetPolicy:
		k := v.Key(c.Key)
		if k == nil {
			return
		}
		differences(say, "policy of "+string(k.ID), k.Policy, c.Policy, "unset")
		if n := len(signingNodes(v)); c.Policy.MinReady > n {
			say("no version could be activated: min_ready asks for %d ready instances, and %d nodes sign", c.Policy.MinReady, n)
		}
		if c.Owner != "" && c.Owner != k.Owner {
			say("the owner of %s would be %s, now %s", k.ID, c.Owner, k.Owner)
		}
		if c.Reason != "" && c.Reason != k.Reason {
			say("the business reason of %s would be %q, now %q", k.ID, c.Reason, k.Reason)
		}
	case *command.SetSettings:
		differences(say, "settings", v.Cluster().Settings, c.Settings, "reset to its default")
		signedChangeEffects(say, v, c.Settings)
	case *command.AddPrincipal:
		principalEffects(say, v.Principal(c.Principal.Name), c.Principal)
	case *command.RemoveIDP:
		idpRemovalEffects(say, v, c.Name)
	case *command.RevokeToken:
		if t := v.Token(c.ID); t != nil && t.Account != nil {
			say("ACME account %s of %s would be revoked; its certificates would stay valid", t.ID, t.Principal)
		} else if t != nil {
			say("token %s of %s would be revoked", t.ID, t.Principal)
		}
	case *command.RotateACMESecret:
		if c.AtOnce {
			say("the ACME secret would be replaced, and pending orders and unused account bindings would become invalid")
		} else {
			say("the ACME secret would be replaced, and pending orders and unused account bindings would stay valid")
		}
	case *command.CloseTransfer:
		say("the request to share %s/%d with %s would be cancelled", c.Key, c.Version, nodeName(v, c.Node))
	case *command.RejectProposal:
		say("proposal %s would be rejected", c.Proposal)
	case *command.WithdrawProposal:
		say("proposal %s would be withdrawn", c.Proposal)
	case *command.RegisterConsumer:
		say("consumer %s (%s, owner %s) would be registered for %s, with a service principal of that name", c.Consumer.Name, c.Consumer.Class, c.Consumer.Owner, keyNames(c.Consumer.Keys))
	case *command.UpdateConsumer:
		consumerEffects(say, v.Consumer(c.Consumer.Name), c)
	case *command.RetireConsumer:
		say("nothing would wait for consumer %s any more, and it could not confirm: its principal and tokens end, and the name never comes back", c.Name)
	case *command.WaiveConsumer:
		say("gate %s of %s version %d would pass without consumer %s until %s", c.Gate, c.Key, c.Version, c.Consumer, c.Until)
	case *command.LiftSeal:
		if n := v.Node(c.Node); n != nil {
			say("node %s would sign again what seal %s keeps it from signing", n.Name, c.ID)
		}
	default:
		pkiEffects(say, v, body)
	}
}

// pkiEffects describes what would change for issuers and profiles. Issued certificates stay
// as they are.
func pkiEffects(say func(string, ...any), v *state.View, body command.Body) {
	switch c := body.(type) {
	case *command.CreateIssuer:
		if c.Parent == "" {
			return
		}
		say("issuer %s would be made below %s: whoever trusts that trusts what %s signs, for %s", c.Key.Name, c.Parent, c.Key.Name, namesText(&c.Terms.Names))
	case *command.SetIssuer:
		if is := v.Issuer(c.Issuer); is != nil {
			differences(say, "issuer "+string(is.Name), is.IssuerTerms, c.Terms, "unset")
		}
	case *command.BindCACert:
		say("the instance of %s version %d on %s would issue as CN=%s: whoever trusts the CA above it trusts what it signs", c.Issuer, c.Version, nodeName(v, c.Node), c.Subject)
	case *command.SetProfile:
		old := v.Profile(c.Name)
		if old == nil {
			newProfile(say, c)
			return
		}
		differences(say, "profile "+c.Name, old.ProfileTerms, c.Terms, "unset")
	case *command.DropProfile:
		say("profile %s would end: nobody gets certificates by it, except by a built-in one of that name, which would count again", c.Name)
	}
}

// namesText describes the names that CA certificates permit.
func namesText(n *lifecycle.NameConstraints) string {
	permitted := slices.Concat(n.PermittedDNS, n.PermittedIPs, n.PermittedEmails, n.PermittedURIs)
	text := "any name"
	if len(permitted) > 0 {
		text = strings.Join(permitted, ", ") + " and names of other forms"
	}
	if excluded := slices.Concat(n.ExcludedDNS, n.ExcludedIPs, n.ExcludedEmails, n.ExcludedURIs); len(excluded) > 0 {
		text += ", but not " + strings.Join(excluded, ", ")
	}
	return text
}

// newProfile describes what a profile allows that replaces none, or only a built-in one.
func newProfile(say func(string, ...any), c *command.SetProfile) {
	t := &c.Terms
	use := "any extended use"
	if len(t.ExtendedUsage) > 0 {
		use = strings.Join(t.ExtendedUsage, ", ")
	}
	place := ""
	if pki.Builtin(c.Name) != nil {
		place = " in place of the built-in one"
	}
	say("profile %s would be added%s: certificates for %s (%s), for keys %s, that live at most %s",
		c.Name, place, use, strings.Join(t.Usage, ", "), strings.Join(t.Keys, ", "), t.MaxValidity)
	if !t.Stored() {
		say("its certificates would not be stored: only the audit journals would record them")
	}
	if t.CA != nil {
		say("its certificates would be CAs with path length %d, which may certify %s", t.CA.PathLen, namesText(&t.CA.Names))
	}
	if content := pki.DescribeContent(t); len(content) > 0 {
		say("every certificate would have %s", strings.Join(content, ", "))
	}
	for _, r := range t.Names {
		say("%s could have the names %s", r.Requester, strings.Join(pki.DescribeRule(&r), ", "))
	}
}

func principalEffects(say func(string, ...any), old *lifecycle.Principal, now command.PrincipalRecord) {
	if old == nil {
		say("%s would be added with the roles %s", now.Name, grantText(now.Grants))
		say("%s would log in and approve with %d SSH keys, and call with %d certificates", now.Name, len(now.SSHKeys), len(now.Certs))
		exchanged(say, now.Name, "JWT identity", nil, identityTexts(now.Identities))
		return
	}
	if was, is := grantText(old.Grants), grantText(now.Grants); was != is {
		say("%s would have the roles %s, now %s", now.Name, is, was)
	}
	exchanged(say, now.Name, "SSH key", old.SSHKeys, now.SSHKeys)
	exchanged(say, now.Name, "certificate", old.Certs, now.Certs)
	exchanged(say, now.Name, "JWT identity", identityTexts(old.Identities), identityTexts(now.Identities))
}

func identityTexts(identities []lifecycle.Identity) (texts []string) {
	for _, i := range identities {
		texts = append(texts, i.String())
	}
	return texts
}

// idpRemovalEffects lists the logins that are deleted with an identity provider.
func idpRemovalEffects(say func(string, ...any), v *state.View, name string) {
	say("identity provider %s would be removed, and its JWTs rejected", name)
	for _, p := range v.Principals() {
		if p.RevokedAt == 0 {
			kept := slices.DeleteFunc(slices.Clone(p.Identities), func(i lifecycle.Identity) bool { return i.IDP == name })
			exchanged(say, p.Name, "JWT identity", identityTexts(p.Identities), identityTexts(kept))
		}
	}
}

func exchanged(say func(string, ...any), who, what string, old, now []string) {
	for _, key := range now {
		if !slices.Contains(old, key) {
			say("%s would get the %s %s", who, what, key)
		}
	}
	for _, key := range old {
		if !slices.Contains(now, key) {
			say("%s would lose the %s %s", who, what, key)
		}
	}
}

func grantText(grants []lifecycle.Grant) string {
	if len(grants) == 0 {
		return "none"
	}
	var parts []string
	for _, g := range grants {
		parts = append(parts, g.String())
	}
	return strings.Join(parts, " ")
}

// differences compares two rows by the field names of the API. omitted describes what happens to
// a field that only the old row has.
func differences(say func(string, ...any), what string, old, now any, omitted string) {
	was, is := fieldsOf(old), fieldsOf(now)
	for _, name := range slices.Sorted(maps.Keys(is)) {
		if was[name] != is[name] {
			say("%s: %s would become %s, now %s", what, name, is[name], cmp.Or(was[name], "none"))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(was)) {
		if _, kept := is[name]; !kept {
			say("%s: %s would be %s, now %s", what, name, omitted, was[name])
		}
	}
}

// versionsText formats versions of a key: ci/3.
func versionsText(key string, versions []uint64) string {
	var parts []string
	for _, n := range versions {
		parts = append(parts, key+"/"+strconv.FormatUint(n, 10))
	}
	return strings.Join(parts, ", ")
}

// fieldsOf returns the fields of a row as JSON text.
func fieldsOf(row any) map[string]string {
	b, err := json.Marshal(row)
	var raws map[string]json.RawMessage
	if err != nil || json.Unmarshal(b, &raws) != nil {
		return nil // rows are plain values, so this is impossible
	}
	out := map[string]string{}
	for name, value := range raws {
		out[name] = string(value)
	}
	return out
}

func nodeEffects(say func(string, ...any), v *state.View, a requested, body command.Body) {
	n, err := authority.FindNode(v, a.subject)
	if err != nil {
		return
	}
	only := 0
	v.EachInstance(func(i *lifecycle.Instance) bool {
		if ver := v.Version(i.Key, i.Version); i.Node == n.ID && ver != nil && i.MaySign(ver) {
			only++
		}
		return true
	})
	say("node %s holds %d instances that sign now", n.Name, only)
	if c, ok := body.(*command.SetNodeStatus); ok {
		nodeStatusEffects(say, v, n, c)
	}
}

func signingNodes(v *state.View) (names []string) {
	for _, n := range v.Nodes() {
		if n.Signs() {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}
