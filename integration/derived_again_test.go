//go:build extended

package integration

import (
	"errors"
	"os"
	"strings"
	"time"

	"github.com/chancery-project/chancery/client"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/transport/wire"
)

// reportsTheft reports whether the case's credential must never work again.
func (c revocationCase) reportsTheft() bool {
	return c.route == "source.revoke" || strings.Contains(c.command, "--compromised") || strings.Contains(c.command, "keyCompromise")
}

// repeatSetup registers the revoked credential again, and tries it. After a routine removal it must
// work, which shows that the setup is complete.
func (h *heldCredential) repeatSetup(n *node, when string) {
	when += " and another setup"
	dead := h.reportsTheft()
	use := func(n *node) error {
		_, err := h.client(n).WhoAmI(ctx(h.t))
		return refusedWith(err, wire.Unauthenticated)
	}
	switch h.source {
	case lifecycle.FromToken: // no command registers a token's secret, so the setup is another login
		h.noError(h.logIn(n))
		dead = true
	case lifecycle.FromSSHKey:
		h.grantKeyAgain("--ssh-key")
		use = h.logIn
	case lifecycle.FromClientCert, lifecycle.FromPrincipal:
		h.grantKeyAgain("--cert-of")
	case lifecycle.FromJWTRule, lifecycle.FromPerson:
		h.cli("principal", "grant", h.name, "--jwt", h.rule, bypassApproval)
		h.awaitNewJWT(n)
	case lifecycle.FromIDP:
		h.addProviderAgain(n)
	case lifecycle.FromFirstKey:
		csr := h.writeFile(h.newName("csr"), []byte(h.stolen.csr))
		use = func(*node) error {
			return h.tryCLI("compromised", "cert", "sign", "--issuer", sharedIssuer, "--profile", derivedProfile, "--csr", csr, "--out", h.path(h.newName("again")))
		}
	case lifecycle.FromNode:
		use = h.joinAgain
	case fromSharedCA: // the issuer signs again, with a new key
		h.cli("key", "replace", h.name, "--emergency", "--reason", "superseded")
		h.issueWith(h.admin, h.name)
		use = h.things[sharedCACertificate]
	default:
		h.t.Fatalf("repeatSetup has no case for %s", h.source)
	}
	h.catchUp(n)
	h.check(&derivedKind{name: "the credential"}, use, n, when, dead)
}

// tryCLI returns errRefused if a command fails with the text.
func (h *heldCredential) tryCLI(refusal string, args ...string) error {
	r := run(h.t, h.cliEnv, args...)
	if r.code == 0 {
		return nil
	}
	return refusedIf(strings.Contains(r.stderr, refusal), errors.New(r.stderr))
}

func (h *heldCredential) logIn(*node) error {
	return h.tryCLI("SSH key", "login", "--ssh-key", h.path(h.name), "--out", h.path(h.newName("login")))
}

// joinAgain joins with a new token and the removed node's identity key.
func (h *heldCredential) joinAgain(*node) error {
	token, err := h.admin.CreateJoinToken(ctx(h.t), wire.CreateJoinToken{}, client.BreakGlass("model"))
	if err != nil {
		return err
	}
	h.noError(os.RemoveAll(h.node.data("identity", "membership.json")))
	file := h.writeFile(h.newName("join-token"), []byte(token.Token))
	return h.tryCLI("as compromised", "join", "--config", h.node.config, "--token-file", file)
}

// grantKeyAgain gives the key to a new principal and, if it was stolen, to its former one.
func (h *heldCredential) grantKeyAgain(flag string) {
	if strings.Contains(h.command, "--sso-only") { // the key was never removed
		h.cli("principal", "ungrant", h.name, "--sso-only", bypassApproval)
	}
	commands := [][]string{{"principal", "grant", h.name}, {"principal", "add", h.newName("again"), "--role", "approver"}}
	if h.source == lifecycle.FromPrincipal { // its name cannot be used again
		commands = commands[1:]
	}
	if !h.reportsTheft() {
		h.cli(append(commands[0], flag, h.file, bypassApproval)...)
		return
	}
	for _, args := range commands {
		if err := h.tryCLI("reported as compromised", append(args, flag, h.file, bypassApproval)...); !errors.Is(err, errRefused) {
			h.t.Errorf("%q after %q: got %v, want a refusal", args, h.command, err)
		}
	}
}

// addProviderAgain adds the provider under a new name. A thief of its key can sign new JWTs.
func (h *heldCredential) addProviderAgain(n *node) {
	name := h.newName("again")
	_, err := h.admin.AddIDP(ctx(h.t), wire.AddIDP{Name: name, Issuer: h.issuer.URL, Audience: "chancery", JWKS: string(h.issuer.Keys())}, client.BreakGlass("model"))
	if !h.reportsTheft() {
		h.noError(err)
		h.cli("principal", "grant", h.name, "--jwt", name+" sub=job", bypassApproval)
		h.awaitNewJWT(n)
	} else if wire.CodeOf(err) != wire.KeyCompromised {
		h.t.Errorf("add the provider's keys after %q: got %v, want %s", h.command, err, wire.KeyCompromised)
	}
}

// awaitNewJWT requires that a new JWT works. It is dated ahead, so that the test need not wait out the
// allowance for clock skew.
func (h *heldCredential) awaitNewJWT(n *node) {
	_, sub, _ := strings.Cut(h.rule, "sub=")
	h.retry("use a new JWT after "+h.command, func() error {
		return h.useToken(h.issuer.Token("chancery", "sub", sub, "email", sub+"@example.test", "iat", time.Now().Add(time.Minute).Unix()))(n)
	})
}
