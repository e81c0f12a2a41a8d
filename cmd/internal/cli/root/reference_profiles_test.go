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
	"usage":            "Key usages from RFC 5280, such as `digitalSignature`. For SSH, `ssh-login` or `ssh-host`.",
	"extended_usage":   "Extended key usages, such as `serverAuth` or `codeSigning`. For SSH, extensions such as `permit-pty` or `no-touch-required`.",
	"keys":             "Allowed key types: `P-256`, `P-384`, `Ed25519`, `RSA-2048`, `RSA-3072`, `RSA-4096`.",
	"default_validity": "Certificate lifetime if the request specifies none.",
	"max_validity":     "Maximum certificate lifetime.",
	"backdate":         "How far `notBefore` is set in the past, to allow for clock skew. The default is 5m.",
	"common_name":      "Source of the common name: `none` (the default), `first` for the first DNS name, or `request`.",
	"names":            "Rules for which names and other values each principal may request in a certificate. The first rule that matches the requester applies.",
	"names_optional":   "Allow certificates without a subject alternative name.",
	"no_revocation":    "Mark certificates as having no revocation information (RFC 9608). Even without this field, Chancery marks certificates that are valid for 24 hours or less, except those only for client authentication.",
	"ocsp_no_check":    "Tell clients not to check an OCSP responder's own certificate for revocation (RFC 6960, section 4.2.2.2.1).",
	"store":            "Set to `false` to issue certificates without storing them in the cluster. The default is `true`.",
	"subject":          "[Subject attributes](#subjects) of every certificate, such as `O=Example`.",
	"uris":             "URIs that are added to every certificate.",
	"upns":             "Microsoft user principal names (UPNs) that are added to every certificate.",
	"policies":         "Certificate policy OIDs of every certificate.",
	"extensions":       "[Custom extensions](#custom-extensions) of every certificate.",
	"ca":               "Issue [subordinate CA certificates](#subordinate-cas) instead of end-entity certificates.",
	"critical_options": "Restrictions in every [SSH user certificate](#ssh-profiles).",

	"names.requester":  "Principals that the rule applies to: a name, a pattern, `role:ROLE`, or `*` for anyone allowed to issue.",
	"names.dns":        "Allowed DNS name patterns. `*` matches one label and `**` any number of labels.",
	"names.ips":        "Allowed IP addresses and networks, such as `10.0.0.0/8`.",
	"names.uris":       "Allowed URI patterns, such as `spiffe://corp.test/**` or `urn:plant:*:server`. `*` stops at a slash, and in a URN also at a colon. `**` matches any text.",
	"names.emails":     "Allowed email address patterns, such as `*@corp.test`.",
	"names.logins":     "Allowed SSH user names, where `*` is a wildcard. In the `ssh-login` profile, the requester's own name is always allowed.",
	"names.subject":    "Allowed subject attributes, such as `OU=team-*`.",
	"names.upns":       "Allowed UPN patterns, such as `*@corp.test`.",
	"names.policies":   "Certificate policy OIDs that a request may contain.",
	"names.extensions": "OIDs of custom extensions that are copied from the CSR, with any value.",
	"names.variables":  "Whether the rule uses [variables](#variables). Chancery sets this field when you save the profile.",

	"extensions.oid":      "OID of the extension.",
	"extensions.critical": "Mark the extension as critical. Verifiers that do not know it then reject the certificate.",
	"extensions.der":      "Value of the extension, as DER in hexadecimal.",
	"extensions.text":     "Text to encode as a UTF8String, instead of `der`.",

	"ca.path_len":    "Number of CAs allowed below the subordinate CA. The default is 0.",
	"ca.constraints": "Name constraints: the lists `permitted_dns`, `permitted_ips`, `permitted_emails` and `permitted_uris`, and the same four with `excluded_`.",

	"critical_options.force_command":   "Command that the server runs instead of the user's command.",
	"critical_options.source_address":  "Addresses and networks from which the certificate is accepted.",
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
