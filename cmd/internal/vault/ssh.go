package vault

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/chancery-project/chancery/authority/deprecated"
	"github.com/chancery-project/chancery/authority/issuing"
	"github.com/chancery-project/chancery/authority/pki"
	"github.com/chancery-project/chancery/authority/publish"
	"github.com/chancery-project/chancery/fsm/compose"
	"github.com/chancery-project/chancery/fsm/lifecycle"
	"github.com/chancery-project/chancery/fsm/state"
	"github.com/chancery-project/chancery/transport/wire"
)

func (c *call) signSSH() error {
	c.permission = wire.CanI{Verb: "ssh sign", Key: c.target}
	f := c.readFields()
	f.refuse("critical_options", "key_id")
	f.ignore("name") // hvac repeats the role
	in := wire.SignSSH{PublicKey: f.required("public_key"), TTL: f.duration("ttl"), Logins: f.list("valid_principals"), Extensions: f.stringMap("extensions")}
	usage := compose.UsageSSHLogin
	if f.choice("cert_type", "user", "host") == "host" {
		usage = compose.UsageSSHHost
		in.Logins, in.Hosts = nil, in.Logins
		if len(in.Hosts) == 0 {
			f.failf("valid_principals is required for a host certificate")
		}
	}
	role, err := localName("role", c.arg)
	if err := cmp.Or(c.checkFields(), err, c.checkMountable()); err != nil {
		return err
	}
	if in.Profile, err = c.sshProfile(role, usage); err != nil {
		return err
	}
	var who wire.WhoAmI
	hasNames := len(in.Logins)+len(in.Hosts) > 0
	if !hasNames || in.Profile == "" {
		if err := c.get(wire.PathWhoAmI, &who); err != nil {
			return err
		}
	}
	if !hasNames {
		in.Logins = []string{who.Principal}
	}
	var cert wire.SSHCertificate
	if err := c.postOrder(wire.Path(wire.PathSSH, c.target), in, &cert); err != nil {
		return err
	}
	if in.Profile == "" {
		c.Deprecated.Add(deprecated.Request{Kind: deprecated.UnknownSSHRole, Key: lifecycle.KeyID(c.target), Name: role, Caller: who.Principal}, c.now())
	}
	return c.respond(object{"signed_key": cert.Certificate, "serial_number": cert.Serial})
}

// sshProfile returns the profile for a role. While deprecated requests are allowed, an unknown role gets "",
// for the default profile, unless the key has a profile of its own for this usage.
func (c *call) sshProfile(role, usage string) (string, error) {
	if name := c.findSSHProfile(c.view, role); name != "" {
		return name, nil
	}
	v, err := c.freshView() // an old state may lack the profiles
	if err != nil {
		return "", err
	}
	if name := c.findSSHProfile(v, role); name != "" {
		return name, nil
	}
	restrictsKey := func(p *lifecycle.Profile) bool {
		return c.isKeyProfile(v, p.Name) && slices.Contains(p.Usage, usage) && !c.belongsToOtherKey(v, p.Name)
	}
	if deprecated.Allowed(v) && !slices.ContainsFunc(v.Profiles(), restrictsKey) {
		return "", nil
	}
	return "", wire.Errorf(wire.ProfileNotFound, "unknown role: there is no SSH profile %s-%s or %[2]s", c.target, role).
		WithHint("check the role's name, or create it: chancery profile set %s-%s --file FILE", c.target, role)
}

// findSSHProfile returns the name of a role's profile, or "" if there is none.
func (c *call) findSSHProfile(v *state.View, role string) string {
	if name := c.target + "-" + role; c.isKeyProfile(v, name) {
		return name
	}
	if isSSHProfile(v, role) {
		return role
	}
	return ""
}

// isKeyProfile reports whether name is an SSH profile of the form KEY-ROLE. The defaults ssh-login and
// ssh-host are not, even for a key named ssh.
func (c *call) isKeyProfile(v *state.View, name string) bool {
	return strings.HasPrefix(name, c.target+"-") && pki.Builtin(name) == nil && isSSHProfile(v, name)
}

// belongsToOtherKey reports whether a profile is named after an SSH key with a longer name than the
// requested one. If the keys people and people-eu exist, people-eu-ops is a role of people-eu.
func (c *call) belongsToOtherKey(v *state.View, profile string) bool {
	for end := len(c.target) + 1; end < len(profile); end++ {
		if profile[end] != '-' {
			continue
		}
		if k := v.Key(lifecycle.KeyID(profile[:end])); k != nil && k.Purpose == lifecycle.ForSSH {
			return true
		}
	}
	return false
}

func isSSHProfile(v *state.View, name string) bool {
	p, err := issuing.Profile(v, name)
	return err == nil && p.ForSSH()
}

// sshKeys returns a line for each trusted version.
func (c *call) sshKeys() ([]byte, error) {
	v, err := c.publishedView()
	if err != nil {
		return nil, err
	}
	return publish.Export(v, lifecycle.KeyID(c.target), publish.Selection{}, publish.SSH)
}

func (c *call) sshPublicKey() error {
	lines, err := c.sshKeys()
	if err != nil {
		return err
	}
	return c.write(http.StatusOK, "text/plain; charset=utf-8", lines)
}

func (c *call) sshConfig() error {
	lines, err := c.sshKeys()
	if err != nil {
		return err
	}
	return c.respond(object{"public_key": string(lines)})
}
