//go:build !clientonly && !windows

package root

import (
	_ "embed"
	"reflect"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/fsm/lifecycle"
)

// profileSections is the handwritten part of profiles.md.
//
//go:embed testdata/profile-sections.md
var profileSections string

// profileTexts describes the fields of profiles, by their path.
var profileTexts = map[string]string{
	"usage":            "Key usages from RFC 5280, such as `digitalSignature`. In an SSH profile, use `ssh-login` for user certificates or `ssh-host` for host certificates.",
	"extended_usage":   "Extended key usages, such as `serverAuth` or `codeSigning`. For certificates without this restriction, write `[\"any\"]`. In an SSH profile, list certificate extensions such as `permit-pty` or `no-touch-required`.",
	"keys":             "Allowed key types: `P-256`, `P-384`, `Ed25519`, `RSA-2048`, `RSA-3072`, `RSA-4096`.",
	"default_validity": "Certificate lifetime if the request specifies none.",
	"max_validity":     "Maximum certificate lifetime.",
	"max_key_lifetime": "How long a key may stay certified, from its first certificate. After that, a request needs a [new key](certificates.md#new-keys). The default is no limit.",
	"backdate":         "How far `notBefore` is set in the past, to allow for clock skew. The default is 5m.",
	"common_name":      "Where the common name comes from. `none` (the default) omits it, `first` uses the first DNS name, and `request` lets the requester choose.",
	"names":            "Rules that list the names and other values that each user or service may request. Chancery uses only the first rule that matches the requester.",
	"names_optional":   "Allow certificates without a subject alternative name.",
	"no_revocation":    "Omit the CRL and OCSP URLs, and add the `noRevAvail` extension (RFC 9608). No [test certificate](verifiers.md#revocation-urls) stands for such a certificate.",
	"ocsp_no_check":    "Tell clients not to check an OCSP responder's own certificate for revocation (RFC 6960, section 4.2.2.2.1).",
	"store":            "Set to `false` to issue certificates without storing them in the cluster. The default is `true`.",
	"subject":          "[Subject attributes](#subjects) that are added to every certificate, such as `O=Example`.",
	"uris":             "URIs that are added to every certificate.",
	"upns":             "Microsoft user principal names (UPNs) that are added to every certificate.",
	"policies":         "Certificate policy OIDs that are added to every certificate.",
	"extensions":       "[Custom extensions](#custom-extensions) that are added to every certificate.",
	"ca":               "Issue [subordinate CA certificates](#subordinate-cas) instead of end-entity certificates.",
	"critical_options": "Restrictions that are added to every [SSH user certificate](#ssh-profiles).",

	"names.requester":  "Users and services that the rule matches. Write a name, a pattern such as `web-*`, or `role:ROLE`. `*` matches every caller that may use the issuer.",
	"names.dns":        "Allowed DNS name patterns. `*` matches one label and `**` any number of labels.",
	"names.ips":        "Allowed IP addresses and networks, such as `10.0.0.0/8`.",
	"names.uris":       "Allowed URI patterns, such as `spiffe://corp.test/**` or `urn:plant:*:server`. `*` matches any text without a slash. In a URN, `*` does not match a colon either. `**` matches any text.",
	"names.emails":     "Allowed email address patterns, such as `*@corp.test`.",
	"names.logins":     "Allowed SSH user names, where `*` is a wildcard. In the `ssh-login` profile, the requester's own name is always allowed.",
	"names.subject":    "Allowed subject attributes, such as `OU=team-*`.",
	"names.upns":       "Allowed UPN patterns, such as `*@corp.test`.",
	"names.policies":   "Certificate policy OIDs that a request may contain.",
	"names.extensions": "OIDs of the custom extensions that Chancery copies from the CSR. The requester may give those extensions any value.",
	"names.variables":  "Whether the rule uses [variables](#variables). Chancery sets this field when you save the profile.",

	"extensions.oid":      "OID of the extension.",
	"extensions.critical": "Mark the extension as critical. Verifiers that do not recognize the extension then reject the certificate.",
	"extensions.der":      "Value of the extension, as DER in hexadecimal.",
	"extensions.text":     "Value of the extension as text, which Chancery encodes as a UTF8String. It may contain [variables](#variables). Set either `text` or `der`.",

	"ca.path_len":    "Number of CA levels allowed below the subordinate CA. The default is 0.",
	"ca.requesters":  "Principals that may use the profile without being admins. Write exact names.",
	"ca.constraints": "Name constraints of the subordinate CA. Allow names with `permitted_dns`, `permitted_ips`, `permitted_emails` and `permitted_uris`. Forbid names with `excluded_dns`, `excluded_ips`, `excluded_emails` and `excluded_uris`.",

	"critical_options.force_command":   "Command that the server runs instead of the user's command.",
	"critical_options.source_address":  "Client addresses and networks from which the SSH server accepts the certificate.",
	"critical_options.verify_required": "Require a FIDO key to verify the user, for example with a PIN.",
}

func profileFieldRows(t *testing.T) (rows [][]string) {
	t.Helper()
	for _, table := range []struct {
		prefix string
		fields reflect.Type
	}{
		{"", reflect.TypeFor[lifecycle.ProfileTerms]()},
		{"names.", reflect.TypeFor[lifecycle.NameRule]()},
		{"extensions.", reflect.TypeFor[lifecycle.Extension]()},
		{"ca.", reflect.TypeFor[lifecycle.SubordinateCA]()},
		{"critical_options.", reflect.TypeFor[lifecycle.CriticalOptions]()},
	} {
		for _, f := range reflect.VisibleFields(table.fields) {
			name, _, _ := strings.Cut(table.prefix+f.Tag.Get("json"), ",")
			if profileTexts[name] == "" {
				t.Errorf("profileTexts does not describe %s", name)
			}
			rows = append(rows, []string{inCode(name), profileTexts[name]})
		}
	}
	return rows
}
