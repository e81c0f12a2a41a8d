package diff

import (
	"reflect"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func (c *comparison) principal(was, is *lifecycle.Principal) {
	switch {
	case was != nil && c.was.consumers[was.Name] != nil, is != nil && c.is.consumers[is.Name] != nil:
		// Only its JWT rules do not follow from its consumer.
		if was != nil && is != nil && is.RevokedAt == 0 {
			c.rights(&lifecycle.Principal{Identities: was.Identities}, &lifecycle.Principal{Name: is.Name, Identities: is.Identities})
		}
		return
	case is == nil:
		if was.RevokedAt == 0 {
			c.add(Change{Subject: "principal " + was.Name, What: gone, Undo: addPrincipal(was.Name, was)})
		}
		return
	}
	ch := Change{Subject: "principal " + is.Name}
	switch ended := is.RevokedAt != 0; {
	case was == nil && ended:
		ch.What, ch.Acts = "was added and revoked again", origin(is.Created)
	case was == nil:
		ch.What, ch.Acts = "was added with "+quote(rights(is).words()), origin(is.Created)
		ch.Next, ch.Note = typed("principal", "revoke", is.Name), "a principal that was revoked never comes back"
	case ended && was.RevokedAt == 0:
		ch.What, ch.Acts = "was revoked", []Act{{At: wire.Time(is.RevokedAt), By: is.RevokedBy}}
		ch.Next, ch.Note = addPrincipal(is.Name+"-2", was), "its name and its tokens are gone for good; the way on is another name"
	case !ended:
		c.rights(was, is)
	}
	if ch.What != "" {
		c.add(ch)
	}
}

// rights compares what a principal may do, and the credentials that it does it with. What it
// gained and what it lost are two changes, so that one can stay.
func (c *comparison) rights(was, is *lifecycle.Principal) {
	before, after := rights(was), rights(is)
	acts := c.is.acts(is.Name, state.EventPrincipalChanged, state.EventIDPRemoved)
	if was.SSOOnly && !is.SSOOnly {
		c.add(Change{Subject: "principal " + is.Name, What: "is no longer limited to single sign-on", Acts: acts, Undo: typed("principal", "grant", is.Name, "--sso-only")})
	} else if is.SSOOnly && !was.SSOOnly {
		c.add(Change{Subject: "principal " + is.Name, What: "was limited to single sign-on", Acts: acts, Undo: typed("principal", "ungrant", is.Name, "--sso-only")})
	}
	if gained := after.without(before); !gained.empty() {
		c.add(Change{Subject: "principal " + is.Name, What: "gained " + quote(gained.words()), Acts: acts, Undo: gained.command("principal", "ungrant", is.Name)})
	}
	if lost := before.without(after); !lost.empty() {
		c.add(Change{Subject: "principal " + is.Name, What: "lost " + quote(lost.words()), Acts: acts, Undo: lost.command("principal", "grant", is.Name)})
	}
}

func addPrincipal(name string, p *lifecycle.Principal) string {
	words := []string{"principal", "add", name, "--kind", string(p.Kind)}
	if p.SSOOnly {
		words = append(words, "--sso-only")
	}
	return rights(p).command(words...)
}

// holdings are the roles and credentials of a principal, in the form that flags take.
type holdings struct{ roles, certs, jwts, sshKeys []string }

func rights(p *lifecycle.Principal) (h holdings) {
	for _, g := range p.Grants {
		h.roles = append(h.roles, g.String())
	}
	for _, i := range p.Identities {
		h.jwts = append(h.jwts, i.Rule())
	}
	h.certs, h.sshKeys = p.Certs, p.SSHKeys
	return h
}

func (h holdings) without(other holdings) holdings {
	rest := func(all, known []string) (out []string) {
		for _, s := range all {
			if !slices.Contains(known, s) {
				out = append(out, s)
			}
		}
		return out
	}
	return holdings{rest(h.roles, other.roles), rest(h.certs, other.certs), rest(h.jwts, other.jwts), rest(h.sshKeys, other.sshKeys)}
}

func (h holdings) empty() bool { return len(h.words()) == 0 }

// words lists everything, for people.
func (h holdings) words() []string { return slices.Concat(h.roles, h.certs, h.jwts, h.sshKeys) }

// command returns a command with the flags for the holdings. SSH keys are read from a file,
// here from the input.
func (h holdings) command(words ...string) string {
	for _, f := range []struct {
		flag   string
		values []string
	}{{"--role", h.roles}, {"--cert-of", h.certs}, {"--jwt", h.jwts}} {
		for _, v := range f.values {
			words = append(words, f.flag, v)
		}
	}
	if len(h.sshKeys) == 0 {
		return typed(words...)
	}
	return fed(h.sshKeys, append(words, "--ssh-key", "-")...)
}

func (c *comparison) idp(was, is *lifecycle.IDP) {
	switch {
	case is == nil:
		c.add(Change{Subject: "identity provider " + was.Name, What: "was removed", Acts: c.is.acts(was.Name, state.EventIDPRemoved), Undo: addIDP(was), Note: keysNote(was)})
	case was == nil:
		c.add(Change{Subject: "identity provider " + is.Name, What: "was added: " + is.Issuer, Acts: origin(is.Created), Undo: typed("idp", "remove", is.Name)})
	case was.Issuer != is.Issuer || was.Audience != is.Audience || was.Source != is.Source || was.CA != is.CA || !reflect.DeepEqual(was.SSO, is.SSO):
		c.add(Change{Subject: "identity provider " + is.Name, What: "was changed: " + is.Issuer + " for " + is.Audience, Acts: c.is.acts(is.Name, state.EventIDPChanged),
			Undo: addIDP(was, "--replace"), Note: keysNote(was)})
	}
}

func addIDP(p *lifecycle.IDP, more ...string) string {
	words := append([]string{"idp", "add", p.Name, "--issuer", p.Issuer, "--audience", p.Audience}, more...)
	switch p.Source {
	case "":
	case lifecycle.FixedKeys:
		words = append(words, "--jwks", p.Name+".jwks")
	default:
		words = append(words, "--jwks", p.Source)
	}
	if s := p.SSO; s != nil {
		words = append(words, "--sso", "--person-claim", s.PersonClaim)
		for _, scope := range s.Scopes {
			words = append(words, "--scope", scope)
		}
		if s.ClientSecret != "" {
			words = append(words, "--client-secret-file", p.Name+".secret")
		}
	}
	if p.CA == "" {
		return typed(words...)
	}
	return fed(pemLines(p.CA), append(words, "--ca", "-")...)
}

// keysNote names the files that the command of addIDP reads.
func keysNote(p *lifecycle.IDP) string {
	var files []string
	if p.Source == lifecycle.FixedKeys {
		files = append(files, "the provider's public keys from "+p.Name+".jwks")
	}
	if p.SSO != nil && p.SSO.ClientSecret != "" {
		files = append(files, "the client secret from "+p.Name+".secret")
	}
	if len(files) == 0 {
		return ""
	}
	return "the command reads " + strings.Join(files, ", and ")
}

func pemLines(pem string) []string { return strings.Split(strings.TrimRight(pem, "\n"), "\n") }
